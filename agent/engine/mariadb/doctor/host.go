//go:build linux

package doctor

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// checkClone runs a clone's dry run, as far as it needs no server.
func (x *examiner) checkClone(ctx context.Context) {
	const space = "space for a clone"
	l, err := x.inst.ReadLayout(ctx)
	if err = cmp.Or(err, l.CheckReplaceable(), l.CheckHiddenDirs()); err != nil {
		x.Weak("clone", "see the message", "%v", err)
		return
	}
	free, err := filesys.FreeSpace(filepath.Dir(x.cfg.DataDir))
	if err = cmp.Or(err, x.inst.CheckRoom(ctx, l.SpaceNeeds(l.Measure(l.LinkedDatabases())))); err != nil {
		x.Weak(space, "free some space, or this host cannot be cloned", "%v", err)
		return
	}
	x.Good(space, "%s free", engine.Bytes(free))
}

// findConditions returns the conditions that keep the server's units from starting it while it is in a pair.
func (x *examiner) findConditions(ctx context.Context) (all []systemd.Condition, err error) {
	data := x.inst.Path("ibdata1")
	if l, _ := x.inst.ReadLayout(ctx); l.SystemFiles()[0] != data { // checkOptions reports the error.
		data = x.inst.Path("mysql")
	}
	names, err := systemd.FindDatabaseUnit(ctx, x.inst.UnitQuery(ctx))
	for _, name := range names {
		all = append(all, systemd.Condition{Dir: systemd.OverrideDir, Unit: name, Data: data,
			Managed: x.inst.Path(instance.MetaFile)})
	}
	return all, err
}

func (x *examiner) checkStarters(ctx context.Context) {
	const name = "other starters"
	before := len(x.Findings)
	all, err := x.findConditions(ctx)
	if err != nil {
		x.Weak(name, "make sure that no unit starts this server", "it is unknown which units start this server: %v", err)
	}
	for _, c := range all {
		if socket := strings.TrimSuffix(c.Unit, ".service") + ".socket"; systemd.Enabled(systemd.OverrideDir, socket) {
			x.Bad(name, "systemctl disable --now "+socket+" && systemctl restart "+c.Unit,
				"systemd holds the server's port and socket (%s), so the agent can neither identify nor start it", socket)
		} else if c.Lacking() {
			x.Weak(name, "--fix adds a condition to the unit, or: systemctl disable "+c.Unit,
				"systemd starts %s at boot, read-only, and restarts it after the agent has killed it", c.Unit)
		}
	}
	if len(x.Findings) == before {
		x.Good(name, "no systemd unit starts this server while it is in a pair")
	}
}

// Mend applies the fixes that need no confirmation.
func (x *examiner) Mend(ctx context.Context, _ string, dry bool) (fixes []engine.Fix) {
	all, _ := x.findConditions(ctx) // checkStarters reports the error.
	for _, c := range all {
		if !c.Lacking() {
			continue
		}
		name, _ := c.File()
		fix := engine.Fix{
			What: "let only the agent start the server while it is in a pair",
			How:  "a condition for " + c.Unit + " in " + name,
		}
		if !dry {
			fix.Err = c.Add()
			engine.RecordUndo(ctx, func(context.Context) error { return os.RemoveAll(name) })
		}
		fixes = append(fixes, fix)
	}
	return fixes
}

// checkNextStart reports what a running server has and a start by the agent would lack. bound is its bind_address.
func (x *examiner) checkNextStart(ctx context.Context, pid int, bound string, l instance.Layout) {
	const name = "next start"
	command, err := instance.CommandLine(pid)
	if err != nil {
		x.Weak(name, "run doctor as root", "the server's command line is unknown: %v", err)
	}
	args := conf.ParseArguments(command)
	if file := args["defaults_file"]; file != "" && !filesys.SameFile(file, x.cfg.ConfigFile) {
		x.Weak(name, "set config_file to it", "the server was started with %s, which the agent does not use", file)
	}
	if more := cmp.Or(args["defaults_extra_file"], args["defaults_group_suffix"]); more != "" {
		x.Weak(name, "put all its options into the group [mariadbd] of one file, and set config_file to that",
			"the server has options from %s, which the agent does not read", more)
	}
	if next := x.inst.BindAddress(ctx, l.Options); !engine.IsWildcardHost(next) &&
		(bound == "" || len(conf.SplitBindAddress(bound)) > len(conf.SplitBindAddress(next))) {
		x.Weak(name, "set listen_addresses to the addresses that clients use",
			"the server listens on %s, but will listen only on %s", cmp.Or(bound, "all addresses"), next)
	}
	label, _ := os.ReadFile(fmt.Sprintf("/proc/%d/attr/current", pid)) // It is unreadable without a security module.
	if bytes.Contains(label, []byte(":mysqld_t:")) {
		x.Weak(name, "add a transition from the agent's SELinux domain to mysqld_t, unless there is one",
			"SELinux confines the server, but may not when the agent starts it")
	}
	if bytes.Contains(label, []byte("mariadbd (enforce)")) && x.inst.OwnLog(l.Options) == "" {
		x.Weak(name, "set log_error in the option files to a path that the profile allows",
			"AppArmor may keep the server from writing %s", x.cfg.LogFile)
	}
}
