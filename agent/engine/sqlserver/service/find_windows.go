package service

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/windows/registry"
)

// FindInstalled returns the 64-bit instances that the registry lists, sorted by name.
func FindInstalled() ([]Installed, error) {
	found, err := findBelow(registry.LOCAL_MACHINE, `SOFTWARE\Microsoft\Microsoft SQL Server`)
	if err != nil {
		return nil, fmt.Errorf("read SQL Server's settings from the registry (run this as administrator): %w", err)
	}
	return found, nil
}

const access = registry.READ | registry.WOW64_64KEY

func findBelow(hive registry.Key, root string) ([]Installed, error) {
	key, err := registry.OpenKey(hive, root+`\Instance Names\SQL`, access)
	if errors.Is(err, registry.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer key.Close()
	names, err := key.ReadValueNames(0)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	var found []Installed
	for _, name := range names {
		id, _, err := key.GetStringValue(name)
		if err != nil {
			return nil, fmt.Errorf("instance %s: %w", name, err)
		}
		i := Installed{Name: name, Service: WindowsService(name), Key: root + `\` + id + `\MSSQLServer\SuperSocketNetLib\Tcp`}
		if err := i.readTCP(hive); err != nil {
			return nil, fmt.Errorf("%s: %w", i.Key, err)
		}
		found = append(found, i)
	}
	return found, nil
}

func (i *Installed) readTCP(hive registry.Key) error {
	key, err := registry.OpenKey(hive, i.Key, access)
	if err != nil {
		return err
	}
	defer key.Close()
	enabled, enabledErr := readFlag(key, "Enabled")
	all, allErr := readFlag(key, "ListenOnAllIPs")
	subkeys, err := key.ReadSubKeyNames(0)
	if err := errors.Join(enabledErr, allErr, err); err != nil {
		return err
	}
	i.TCPDisabled = !enabled
	i.AllAddresses = all
	for _, subkey := range subkeys {
		a, err := readAddress(key, subkey)
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", subkey, err)
		case strings.EqualFold(subkey, "IPAll"):
			i.Port = a.Port
		default:
			i.Addresses = append(i.Addresses, a)
		}
	}
	return nil
}

func readAddress(parent registry.Key, subkey string) (Address, error) {
	key, err := registry.OpenKey(parent, subkey, access)
	if err != nil {
		return Address{}, err
	}
	defer key.Close()
	port, _, err := key.GetStringValue("TcpPort")
	a := Address{Key: subkey, Port: parsePort(port)}
	if err != nil || strings.EqualFold(subkey, "IPAll") {
		return a, err
	}
	a.IP, _, err = key.GetStringValue("IpAddress")
	if err != nil {
		return a, err
	}
	a.Enabled, err = readFlag(key, "Enabled")
	return a, err
}

func readFlag(key registry.Key, name string) (bool, error) {
	value, _, err := key.GetIntegerValue(name)
	if err != nil {
		return false, fmt.Errorf("%s: %w", name, err)
	}
	return value != 0, nil
}
