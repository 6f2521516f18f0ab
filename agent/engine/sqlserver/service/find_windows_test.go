package service

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/windows/registry"
)

// TestFindReadsRegistry uses keys of its own, laid out as SQL Server's installer lays them out.
func TestFindReadsRegistry(t *testing.T) {
	root := fmt.Sprintf(`SOFTWARE\witnessd-test-%d`, os.Getpid())
	if found, err := findBelow(registry.CURRENT_USER, root); err != nil || len(found) != 0 {
		t.Fatalf("without instances: %v, %v", found, err)
	}
	set := func(path, name string, value any) {
		var key registry.Key
		parent := root
		for part := range strings.SplitSeq(`\`+path, `\`) {
			at := strings.TrimSuffix(parent+`\`+part, `\`)
			opened, existed, err := registry.CreateKey(registry.CURRENT_USER, at, registry.ALL_ACCESS)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				opened.Close()
				if !existed {
					_ = registry.DeleteKey(registry.CURRENT_USER, at)
				}
			})
			key, parent = opened, at
		}
		var err error
		if text, ok := value.(string); ok {
			err = key.SetStringValue(name, text)
		} else {
			err = key.SetDWordValue(name, uint32(value.(int)))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	const tcp = `MSSQL16.RTC\MSSQLServer\SuperSocketNetLib\Tcp`
	set(`Instance Names\SQL`, "RTC", "MSSQL16.RTC")
	set(tcp, "Enabled", 1)
	set(tcp, "ListenOnAllIPs", 1)
	set(tcp+`\IPAll`, "TcpPort", "1533")
	for key, ip := range map[string]string{"IP1": "10.0.0.1", "IP2": "127.0.0.1"} {
		set(tcp+`\`+key, "IpAddress", ip)
		set(tcp+`\`+key, "Enabled", 1)
		set(tcp+`\`+key, "TcpPort", "1633")
	}
	check := func(wantHost string, wantPort int, loopback bool) Installed {
		t.Helper()
		found, err := findBelow(registry.CURRENT_USER, root)
		if err != nil || len(found) != 1 {
			t.Fatalf("%v, %v", found, err)
		}
		i := found[0]
		if host, port := i.Listen(); host != wantHost || port != wantPort || i.LoopbackOnly() != loopback ||
			i.Service != "MSSQL$RTC" {
			t.Errorf("got %+v, want %s:%d", i, wantHost, wantPort)
		}
		return i
	}
	commands := check("", 1533, false).LoopbackCommands(1633)
	if want := `Set-ItemProperty 'HKLM:\` + root + `\` + tcp + `\IP1' Enabled 0`; !slices.Contains(commands, want) {
		t.Errorf("%q lacks %q", commands, want)
	}
	set(tcp, "ListenOnAllIPs", 0)
	check("10.0.0.1", 1633, false)
	set(tcp+`\IP1`, "Enabled", 0)
	check("127.0.0.1", 1633, true)
}
