//go:build systemd

package service

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// These tests install units, so they run only on the throwaway machine of deploy/ci/test-sqlserver-systemd.

func runShell(t *testing.T, command string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", command).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

func installUnit(t *testing.T, name, text string) {
	t.Helper()
	path := "/etc/systemd/system/" + name
	if err := os.WriteFile(path, []byte(text+"\n[Install]\nWantedBy=multi-user.target\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	runShell(t, "systemctl daemon-reload")
	t.Cleanup(func() { runShell(t, "systemctl disable --now "+name+"; rm -rf "+path+" "+path+".d") })
}

// installStandIn installs a unit that restarts, has a start limit, and leaves child processes alone.
func installStandIn(t *testing.T) standInServer {
	t.Helper()
	dir := t.TempDir()
	installUnit(t, packagedUnit, "[Unit]\nStartLimitIntervalSec=120\nStartLimitBurst=3\n[Service]\nKillMode=process\n"+
		"Restart=on-failure\nRestartSec=5\nExecStart="+strings.Join(standInCommand(t, dir), " "))
	return standInServer{openWithCleanup(t, Config{Unit: packagedUnit}), dir}
}

func TestSystemdTwoProcesses(t *testing.T) { testTwoProcesses(t, installStandIn) }

func TestSystemdControlGroupAndStartLimit(t *testing.T) {
	s := installStandIn(t)
	for range 5 {
		s.start(t)
		values, err := showUnit(timeoutContext(t), packagedUnit, "ControlGroup")
		if err != nil {
			t.Fatal(err)
		}
		if pids, err := cgroupPIDs("/sys/fs/cgroup", values["ControlGroup"]); len(liveProcesses(pids)) != 2 || err != nil {
			t.Fatalf("control group %v has %v, %v", values, pids, err)
		}
		if err := s.Kill(timeoutContext(t)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSystemdCommandsFixWarnings(t *testing.T) {
	s := installStandIn(t)
	const idle = "\n[Service]\nExecStart=/bin/sleep 300"
	for _, setting := range []string{"Wants", "Requires", "BindsTo", "Upholds", "OnFailure"} {
		installUnit(t, setting+".service", "[Unit]\n"+setting+"="+packagedUnit+idle)
		runShell(t, "systemctl enable "+setting+".service")
	}
	installUnit(t, "backup.service", "[Unit]\nRequires="+packagedUnit+idle)
	installUnit(t, "backup.timer", "[Timer]\nOnActiveSec=1h")
	installUnit(t, "mssql-server.socket", "[Socket]\nListenStream=/run/mssql.socket")
	runShell(t, "systemctl enable "+packagedUnit+"; systemctl start backup.timer mssql-server.socket")
	list := StartWarnings(timeoutContext(t), s.Service)
	if len(list) != 9 {
		t.Errorf("%d warnings, want 9: %+v", len(list), list)
	}
	asCommand := StartWarnings(timeoutContext(t), openWithoutKill(t, Config{Command: standInCommand(t, s.dir)}))
	if len(asCommand) != len(list) {
		t.Errorf("for the same program as a command: %+v", asCommand)
	}
	for _, w := range list {
		t.Logf("%s: %s", w.Text, w.Command)
		runShell(t, w.Command)
	}
	expectFixes(t, StartWarnings(timeoutContext(t), s.Service))
	expectFixes(t, StartWarnings(timeoutContext(t), openWithoutKill(t, Config{Unit: "misspelled.service"})), "service_check_failed")
}
