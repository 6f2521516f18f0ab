package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// sbd is the configuration of the fencing daemon. SBD distrusts quorum if quorum.device.sync_timeout exceeds its
// watchdog timeout, and then keeps a node alive only while it can read its disks.
type sbd struct {
	path          string
	disks         []string
	timeout       time.Duration // of the watchdog; 0: invalid
	ignoresQuorum bool
}

// checkSBD returns what forbids the join, and what only deserves a warning.
func (n *node) checkSBD(ctx context.Context, c conf) (refusal, warning error) {
	s, err := n.loadSBD()
	state := n.queryUnit(ctx, "sbd", "is-active")
	switch {
	case errors.Is(err, fs.ErrNotExist) && state == "active":
		return nil, errors.New("SBD runs, but its watchdog timeout is unknown: it has no file in /etc/default or " +
			"/etc/sysconfig")
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return err, nil
	case s.ignoresQuorum, state == "inactive" && n.queryUnit(ctx, "sbd", "is-enabled") != "enabled":
		return nil, nil
	}
	unknown := n.readSBDHeader(ctx, &s)
	problem := s.checkTimeout(chooseSyncTimeout(c))
	noWorse := len(s.disks) > 0 && c.Device != nil && s.checkTimeout(c.Device.SyncTimeout) != nil
	if problem == nil || noWorse || state == "inactive" {
		return nil, errors.Join(problem, unknown)
	}
	return errors.Join(problem, unknown), nil
}

func (s sbd) checkTimeout(syncTimeout time.Duration) error {
	enough := syncTimeout.Seconds() + 5
	switch {
	case len(s.disks) == 0 && s.timeout <= syncTimeout:
		return fmt.Errorf("diskless SBD could reset this node while corosync waits up to %v for the vote; on both nodes, "+
			"raise SBD_WATCHDOG_TIMEOUT in %s from %.0f to %.0f and Pacemaker's stonith-watchdog-timeout to twice that, "+
			"then restart the cluster", syncTimeout, s.path, s.timeout.Seconds(), enough)
	case s.timeout < syncTimeout:
		return fmt.Errorf("an outage of SBD's disks would reset both nodes, because its watchdog timeout (%v) is below "+
			"the %v that corosync waits for the vote; stop the cluster, create the header of %s again with a watchdog "+
			"timeout of %.0f s and twice that for msgwait, and raise Pacemaker's stonith-timeout above msgwait",
			s.timeout, syncTimeout, strings.Join(s.disks, ", "), enough)
	}
	return nil
}

func (n *node) loadSBD() (s sbd, err error) {
	s.path = filepath.Join(n.etc, "default", "sbd")
	if !filesys.MayExist(s.path) {
		s.path = filepath.Join(n.etc, "sysconfig", "sbd")
	}
	raw, err := configfile.Read(s.path)
	variable := func(name string) string { return findVariable(string(raw), name) }
	timeout := cmp.Or(variable("SBD_WATCHDOG_TIMEOUT"), "5")
	options := variable("SBD_OPTS")
	for _, option := range regexp.MustCompile(`(?:^|\s)-([1d])\s*(\S+)`).FindAllStringSubmatch(options, -1) {
		if option[1] == "1" {
			timeout = option[2]
		} else {
			s.disks = append(s.disks, option[2])
		}
	}
	if s.disks == nil {
		s.disks = strings.Fields(strings.ReplaceAll(variable("SBD_DEVICE"), ";", " "))
	}
	s.timeout = parseSeconds(timeout)
	s.ignoresQuorum = len(s.disks) > 0 && !strings.Contains(options, "P") &&
		slices.Contains([]string{"no", "n", "off", "false", "0"}, strings.ToLower(variable("SBD_PACEMAKER")))
	return s, err
}

// readSBDHeader takes the timeout from a disk, which overrides the file. SBD requires that all headers agree.
func (n *node) readSBDHeader(ctx context.Context, s *sbd) (err error) {
	for _, disk := range s.disks {
		out, failure := n.run(ctx, "sbd", "-d", disk, "dump")
		if found := regexp.MustCompile(`Timeout \(watchdog\)\s*:\s*(\d+)`).FindStringSubmatch(out); found != nil {
			s.timeout = parseSeconds(found[1])
			return nil
		}
		err = fmt.Errorf("SBD's watchdog timeout on %s, which overrides %s, is unknown: %w", disk, s.path,
			cmp.Or(failure, errors.New("sbd dump does not show it")))
	}
	return err
}

// parseSeconds parses a duration whose unit defaults to seconds. It returns 0 for an invalid one.
func parseSeconds(text string) time.Duration {
	text = strings.NewReplacer("sec", "s", "min", "m").Replace(text)
	d, err := time.ParseDuration(text)
	if err != nil {
		d, _ = time.ParseDuration(text + "s")
	}
	return d.Truncate(time.Second)
}

// findVariable returns the last value that an environment file assigns to a name.
func findVariable(text, name string) (value string) {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), name+"="); ok {
			value = strings.Trim(rest, `"' `)
		}
	}
	return value
}
