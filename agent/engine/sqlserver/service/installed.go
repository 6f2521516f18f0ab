package service

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// This file finds the SQL Server instances on this host and their network settings: in the registry on
// Windows, in mssql.conf and the running server's environment on Linux. It only reads. Stored settings take effect at
// the instance's next start.

// DefaultName is the name of a host's default instance, and of the only instance on Linux.
const DefaultName = "MSSQLSERVER"

// DefaultPort is the port of a default instance.
const DefaultPort = 1433

// Installed is one installed instance.
type Installed struct {
	Name string
	// Service is the systemd unit or the Windows service.
	Service string
	// TCPDisabled means that the instance accepts no TCP connections, as Express and Developer do after installation.
	TCPDisabled bool
	// AllAddresses means that the instance listens on every address, at Port. Otherwise Addresses apply.
	AllAddresses bool
	// Port is 0 if the instance chooses its port when it starts.
	Port      int
	Addresses []Address
	// Key is the registry key of the TCP settings, below HKEY_LOCAL_MACHINE; empty on Linux.
	Key string
}

// Address is an IP address that an instance can listen on.
type Address struct {
	Key     string // registry subkey, such as IP2
	IP      string
	Enabled bool
	Port    int // 0 if it is chosen at start
}

func (a Address) isLoopback() bool {
	ip, err := netip.ParseAddr(a.IP)
	return err == nil && ip.IsLoopback()
}

// Listen returns where the instance accepts clients. An empty host means every address; port 0 means no fixed port.
func (i Installed) Listen() (host string, port int) {
	if i.TCPDisabled {
		return "", 0
	}
	if i.AllAddresses {
		return "", i.Port
	}
	for _, a := range i.Addresses {
		switch {
		case !a.Enabled:
		case !a.isLoopback():
			return a.IP, a.Port
		case host == "" || a.IP == "127.0.0.1":
			host = a.IP
			port = a.Port
		}
	}
	return host, port
}

// LoopbackOnly reports whether other hosts cannot connect to the instance directly.
func (i Installed) LoopbackOnly() bool {
	return !i.AllAddresses && !slices.ContainsFunc(i.Addresses, func(a Address) bool {
		return a.Enabled && !a.isLoopback()
	})
}

// RestartCommand restarts the instance, in PowerShell or a Linux shell.
func (i Installed) RestartCommand() string {
	if i.Key == "" {
		return "systemctl restart " + i.Service
	}
	return "Restart-Service -Force " + PowerShellQuote(i.Service)
}

// PortCommands make the instance listen on a fixed port of every address.
func (i Installed) PortCommands(port int) []string {
	if i.Key == "" {
		return []string{fmt.Sprintf("/opt/mssql/bin/mssql-conf set network.tcpport %d", port), i.RestartCommand()}
	}
	commands := []string{i.set("", "Enabled", "1"), i.set("", "ListenOnAllIPs", "1")}
	return append(append(commands, i.setPort("IPAll", port)...), i.RestartCommand())
}

// LoopbackCommands make a Windows instance listen on a fixed port of 127.0.0.1 only.
func (i Installed) LoopbackCommands(port int) []string {
	commands := []string{i.set("", "Enabled", "1"), i.set("", "ListenOnAllIPs", "0")}
	// The installer lists 127.0.0.1 among the addresses. If it was removed, the first entry takes its place.
	at := max(0, slices.IndexFunc(i.Addresses, func(a Address) bool { return a.IP == "127.0.0.1" }))
	for n, a := range i.Addresses {
		switch {
		case n == at:
			if a.IP != "127.0.0.1" {
				commands = append(commands, i.set(a.Key, "IpAddress", "'127.0.0.1'"))
			}
			commands = append(append(commands, i.set(a.Key, "Enabled", "1")), i.setPort(a.Key, port)...)
		case a.Enabled:
			commands = append(commands, i.set(a.Key, "Enabled", "0"))
		}
	}
	return append(commands, i.RestartCommand())
}

func (i Installed) setPort(subkey string, port int) []string {
	return []string{i.set(subkey, "TcpPort", "'"+strconv.Itoa(port)+"'"), i.set(subkey, "TcpDynamicPorts", "''")}
}

func (i Installed) set(subkey, name, value string) string {
	path := strings.TrimSuffix(`HKLM:\`+i.Key+`\`+subkey, `\`)
	return "Set-ItemProperty " + PowerShellQuote(path) + " " + name + " " + value
}

// PowerShellQuote quotes a word so that PowerShell expands nothing in it, such as the $ of MSSQL$NAME.
func PowerShellQuote(word string) string { return "'" + strings.ReplaceAll(word, "'", "''") + "'" }

// WindowsService returns the service of an instance name.
func WindowsService(name string) string {
	if name == "" || strings.EqualFold(name, DefaultName) {
		return DefaultName
	}
	return "MSSQL$" + name
}

// Unit is the systemd unit of Microsoft's package.
const Unit = "mssql-server.service"

// parsePort returns the first port of a list such as "1433,1533", or 0.
func parsePort(list string) int {
	first, _, _ := strings.Cut(list, ",")
	port, err := strconv.ParseUint(strings.TrimSpace(first), 10, 16)
	if err != nil {
		return 0
	}
	return int(port)
}

// parseConf reads the network section of mssql.conf.
func parseConf(text string) Installed {
	i := Installed{Name: DefaultName, Service: Unit, AllAddresses: true, Port: DefaultPort}
	var section, ip string
	for line := range strings.Lines(text) {
		line = strings.ToLower(strings.TrimSpace(line))
		if strings.HasPrefix(line, "[") {
			section = line
		}
		key, value, _ := strings.Cut(line, "=")
		switch section + strings.TrimSpace(key) {
		case "[network]tcpport":
			i.Port = parsePort(value)
		case "[network]ipaddress":
			ip = strings.TrimSpace(value)
		}
	}
	if parsed, err := netip.ParseAddr(ip); err == nil && !parsed.IsUnspecified() {
		i.AllAddresses = false
		i.Addresses = []Address{{IP: ip, Enabled: true, Port: i.Port}}
	}
	return i
}
