// Package hooks_test tests the shipped hook scripts.
package hooks_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// run returns what a hook prints, and its exit status.
func run(t *testing.T, command ...string) (string, int) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return string(out), failed.ExitCode()
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(out), 0
}

// startNameServer starts BIND with one zone that accepts signed updates. It returns the port and the key file.
func startNameServer(t *testing.T) (port, key string) {
	t.Helper()
	for _, program := range []string{"named", "nsupdate", "dig"} {
		need.Program(t, program)
	}
	free, err := testenv.FreeAddresses(1)
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ = strings.Cut(free[0], ":")
	dir := t.TempDir()
	key = filepath.Join(dir, "key")
	for name, text := range map[string]string{
		"key": "key \"agent\" { algorithm hmac-sha256; secret \"c2VjcmV0IG9mIGEgdGVzdCwgYW5kIG5vYm9keSdzIG93bg==\"; };\n",
		"zone": "$TTL 5\n@ SOA ns.example. root.example. 1 60 60 600 5\n@ NS ns.example.\nns A 127.0.0.1\n" +
			"payroll A 10.0.0.12\npayroll AAAA fd00::12\n",
		"named.conf": fmt.Sprintf("include \"%s\";\noptions { directory \"%s\"; pid-file none; recursion no; "+
			"listen-on port %s { 127.0.0.1; }; listen-on-v6 { none; }; dnssec-validation no; };\ncontrols {};\n"+
			"zone \"example\" { type primary; file \"zone\"; allow-update { key \"agent\"; }; };\n", key, dir, port),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	server := exec.Command(need.Program(t, "named"), "-g", "-c", filepath.Join(dir, "named.conf"))
	server.Stderr = t.Output()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	for end := time.Now().Add(15 * time.Second); queryDNS(t, port, "A") != "10.0.0.12"; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("BIND does not answer")
		}
	}
	return port, key
}

func queryDNS(t *testing.T, port, kind string) string {
	out, _ := run(t, "dig", "+short", "+time=1", "+tries=1", "@127.0.0.1", "-p", port, "payroll.example", kind)
	return strings.TrimSpace(out)
}

// After an update, the name resolves only to the new primary, in the address families that it has.
func TestNameServer(t *testing.T) {
	port, key := startNameServer(t)
	update := []string{"./dns-update", "--name", "payroll.example", "--server", "127.0.0.1", "--port", port,
		"--address", "10.0.0.11"}
	if out, status := run(t, update...); status == 0 {
		t.Errorf("no error although BIND refuses an update without its key: %s", out)
	}
	if out, status := run(t, append(update, "--key", key)...); status != 0 {
		t.Errorf("status %d: %s", status, out)
	}
	if four, six := queryDNS(t, port, "A"), queryDNS(t, port, "AAAA"); four != "10.0.0.11" || six != "" {
		t.Errorf("the name resolves to %q and %q", four, six)
	}
	if out, status := run(t, append(update, "--key", key, "--address", "fd00::11")...); status != 0 {
		t.Errorf("status %d: %s", status, out)
	}
	if six := queryDNS(t, port, "AAAA"); six != "fd00::11" {
		t.Errorf("the name resolves to %q", six)
	}
}

// A dry run prints the planned actions, and missing or unknown arguments are rejected.
func TestDryRun(t *testing.T) {
	for command, want := range map[string]string{
		"./dns-update --name a.example --server 10.0.0.53 --address 10.0.0.11 --ttl 9 --dry-run": "server 10.0.0.53 53\n" +
			"update delete a.example. A\nupdate delete a.example. AAAA\nupdate add a.example. 9 A 10.0.0.11\nsend\n",
		"./aws-route --address 172.31.255.9 --interface eni-1 --table rtb-1 --table rtb-2 --dry-run": "aws ec2 " +
			"replace-route " +
			"--route-table-id rtb-1 --destination-cidr-block 172.31.255.9/32 --network-interface-id eni-1\n" +
			"aws ec2 replace-route --route-table-id rtb-2 --destination-cidr-block 172.31.255.9/32 --network-interface-id eni-1\n",
	} {
		if out, status := run(t, strings.Fields(command)...); status != 0 || out != want {
			t.Errorf("%s: status %d, printed\n%s", command, status, out)
		}
	}
	for command, want := range map[string]string{
		"./dns-update --name a.example": "are needed", "./dns-update --name": "needs a value",
		"./aws-route --table rtb-1": "are needed", "./aws-route --what": "unknown argument",
	} {
		if out, status := run(t, strings.Fields(command)...); status != 2 || !strings.Contains(out, want) {
			t.Errorf("%s: status %d, printed %s", command, status, out)
		}
	}
}
