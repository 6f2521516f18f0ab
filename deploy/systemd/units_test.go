// Package systemd_test guards the units' hardening options, whose accidental removal would otherwise go unnoticed.
package systemd_test

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// TestExposure checks systemd-analyze's exposure score, from 0 (fully sandboxed) to 10 (unrestricted).
func TestExposure(t *testing.T) {
	program := need.Program(t, "systemd-analyze")
	for unit, most := range map[string]string{"witnessd.service": "15", "witness-agent.service": "92"} { // in tenths
		out, err := exec.CommandContext(t.Context(), program, "security", "--offline=true", "--no-pager",
			"--threshold="+most, unit).CombinedOutput()
		if err != nil {
			t.Errorf("the exposure score of %s exceeds %s tenths: %v\n%s", unit, most, err, out)
		}
		out, err = exec.CommandContext(t.Context(), program, "verify", "./"+unit).CombinedOutput()
		if _, failed := errors.AsType[*exec.ExitError](err); err != nil && !failed {
			t.Errorf("%s: %v", unit, err)
		}
		for line := range strings.Lines(string(out)) {
			// Our programs are not installed here.
			if strings.Contains(line, unit) && !strings.Contains(line, "is not executable") {
				t.Errorf("%s", line)
			}
		}
	}
}

// TestWitnessd checks the node's sandboxing options. It does not need systemd.
func TestWitnessd(t *testing.T) {
	u := readUnit(t, "witnessd.service")
	u.assertValues(t, "User", "witnessd")
	u.assertValues(t, "UMask", "0077")
	u.assertValues(t, "StateDirectoryMode", "0700")
	u.assertValues(t, "LimitCORE", "0")
	u.assertValues(t, "NotifyAccess", "main")
	u.assertValues(t, "Environment", "WITNESSD_WATCHDOG=30s", "GOGC=200")
	for _, key := range []string{"Type", "WatchdogSec"} {
		if _, is := u[key]; is {
			t.Errorf("with %s, systemd would kill an earlier release, which sends no notifications", key)
		}
	}
	u.assertValues(t, "CapabilityBoundingSet", "")
	u.assertValues(t, "AmbientCapabilities", "")
	u.assertValues(t, "ProtectSystem", "strict")
	u.assertValues(t, "ProtectProc", "invisible")
	u.assertValues(t, "RestrictAddressFamilies", "AF_INET AF_INET6 AF_UNIX")
	u.assertValues(t, "SystemCallArchitectures", "native")
	u.assertValues(t, "SystemCallFilter", "@system-service", "~@privileged @resources")
	u.assertValues(t, "SystemCallErrorNumber", "EPERM")
	for _, key := range []string{
		"NoNewPrivileges", "ProtectHome", "PrivateTmp", "PrivateDevices", "PrivateUsers", "PrivateMounts", "ProtectClock",
		"ProtectHostname", "ProtectKernelLogs", "ProtectKernelModules", "ProtectKernelTunables", "ProtectControlGroups",
		"RestrictNamespaces", "RestrictRealtime", "RestrictSUIDSGID", "RemoveIPC", "LockPersonality",
		"MemoryDenyWriteExecute",
	} {
		u.assertValues(t, key, "yes")
	}
	// Startup must not depend on a helper command, which could run as root.
	for key := range u {
		if strings.HasPrefix(key, "Exec") && key != "ExecStart" {
			t.Errorf("unexpected %s: document here why a node needs it", key)
		}
	}
}

// TestAgent checks that the unit sets no restriction that would harm the databases and hooks that inherit it.
func TestAgent(t *testing.T) {
	u := readUnit(t, "witness-agent.service")
	u.assertValues(t, "StateDirectoryMode", "0700")
	u.assertValues(t, "RuntimeDirectoryMode", "0700")
	u.assertValues(t, "KillMode", "process")
	u.assertValues(t, "Before", "corosync.service corosync-qdevice.service")
	u.assertValues(t, "FileDescriptorStoreMax", "256")
	u.assertValues(t, "Environment", "WITNESS_AGENT_AT_END=1", "FDSTORE=256")
	dropped := strings.Fields(strings.ReplaceAll(strings.Join(u["CapabilityBoundingSet"], " "), "~", " "))
	for _, needed := range []string{
		"CAP_NET_ADMIN", "CAP_SETUID", "CAP_SETGID", "CAP_CHOWN", "CAP_FOWNER", "CAP_DAC_OVERRIDE", "CAP_DAC_READ_SEARCH",
		"CAP_KILL", "CAP_SYS_PTRACE", "CAP_AUDIT_WRITE", "CAP_SYS_ADMIN", "CAP_NET_RAW", "CAP_SYS_NICE", "CAP_IPC_LOCK",
		"CAP_NET_BIND_SERVICE",
	} {
		if slices.Contains(dropped, needed) {
			t.Errorf("%s is dropped, but the agent, its databases or its hooks need it", needed)
		}
	}
	for _, words := range u["CapabilityBoundingSet"] {
		if !strings.HasPrefix(words, "~") {
			t.Errorf("CapabilityBoundingSet=%s drops all other capabilities", words)
		}
	}
	for _, harmful := range []string{
		"User", "NoNewPrivileges", "PrivateTmp", "ProtectSystem", "ProtectHome", "PrivateDevices", "PrivateMounts",
		"ProtectProc", "ProtectHostname", "ProtectControlGroups", "ProtectKernelTunables", "ProtectKernelModules",
		"ProtectKernelLogs", "ReadWritePaths", "SystemCallFilter", "SystemCallArchitectures", "RestrictAddressFamilies",
		"RestrictNamespaces", "RestrictRealtime", "RestrictSUIDSGID", "LockPersonality", "MemoryDenyWriteExecute",
		"ProtectClock", "DeviceAllow", "IPAddressDeny", "PrivateNetwork", "UMask",
	} {
		if _, is := u[harmful]; is {
			t.Errorf("%s must not be set: see the comment in the unit", harmful)
		}
		if !strings.Contains(u.comments(), harmful) {
			t.Errorf("%s is omitted, but no comment explains why", harmful)
		}
	}
}

// unit maps each key of a unit file to its values, in order. Comments are stored under "".
type unit map[string][]string

func readUnit(t *testing.T, name string) unit {
	t.Helper()
	raw, err := fs.ReadFile(os.DirFS("."), name)
	if err != nil {
		t.Fatal(err)
	}
	u := unit{}
	for line := range strings.Lines(string(raw)) {
		line = strings.TrimSpace(line)
		key, value, isSetting := strings.Cut(line, "=")
		switch {
		case strings.HasPrefix(line, "#"):
			u[""] = append(u[""], line)
		case isSetting:
			u[key] = append(u[key], value)
		}
	}
	return u
}

func (u unit) comments() string { return strings.Join(u[""], "\n") }

func (u unit) assertValues(t *testing.T, key string, want ...string) {
	t.Helper()
	if got, is := u[key]; !is || !slices.Equal(got, want) {
		t.Errorf("%s is %q, want %q", key, got, want)
	}
}
