//go:build linux

package postgres

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
)

// errUpgrade keeps the agent from starting or replacing data that pg_upgrade is working on.
var errUpgrade = errors.New("pg_upgrade is running a server in the data directory")

// startedByUpgrade reports whether a postmaster is one of pg_upgrade's: it runs in binary upgrade mode and has no TCP
// port. Such a server accepts no clients, so it is not the instance, and no fence needs to end it.
func startedByUpgrade(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	args := strings.Split(string(line), "\x00")
	return err == nil && slices.Contains(args, "-b") && slices.Contains(args, "listen_addresses=")
}

// checkNoUpgrade returns errUpgrade while pg_upgrade's server holds the data directory.
func (e *Engine) checkNoUpgrade() error {
	file, err := readPidFile(e.cfg.DataDir)
	if err == nil && serves(file.PID, e.cfg.DataDir) && startedByUpgrade(file.PID) {
		return errUpgrade
	}
	return nil
}
