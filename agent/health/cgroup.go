package health

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Cgroups are the directories whose I/O limits apply to a process: those of its cgroups and their ancestors.
type Cgroups struct {
	host       HostCounters
	membership string
	io         hierarchy
}

type hierarchy struct {
	dirs []string
	isV1 bool
}

// FindCgroups returns the cgroups of a process, or else those of the agent, with which a container's limits are shared.
// It returns known if the process has not moved.
func (h HostCounters) FindCgroups(pid int, known Cgroups) Cgroups {
	var membership string
	if pid != 0 {
		membership = h.read("/proc/" + strconv.Itoa(pid) + "/cgroup")
	}
	if membership == "" {
		membership = h.read("/proc/self/cgroup")
	}
	if membership == known.membership {
		return known
	}
	return Cgroups{h, membership, findHierarchy(membership, h.read("/proc/self/mountinfo"))}
}

// findHierarchy prefers the I/O controller of cgroup v1, which is then missing from the unified hierarchy.
func findHierarchy(membership, mounts string) (found hierarchy) {
	const controller = "blkio"
	var group string
	for line := range strings.Lines(membership) {
		switch parts := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(parts) < 3:
		case slices.Contains(strings.Split(parts[1], ","), controller):
			group = parts[2]
			found.isV1 = true
		case parts[1] == "" && !found.isV1:
			group = parts[2]
		}
	}
	for line := range strings.Lines(mounts) {
		before, after, _ := strings.Cut(line, " - ")
		mount := strings.Fields(before)
		fs := strings.Fields(after)
		if len(mount) < 5 || len(fs) < 3 {
			continue
		}
		isV1 := fs[0] == "cgroup" && slices.Contains(strings.Split(fs[2], ","), controller)
		isMatch := (found.isV1 && isV1) || (!found.isV1 && fs[0] == "cgroup2")
		// A container may have only a subtree mounted.
		below, isVisible := strings.CutPrefix(group+"/", strings.TrimSuffix(mount[3], "/")+"/")
		if !isMatch || !isVisible {
			continue
		}
		for dir := path.Clean("/" + below); dir != "/"; dir = path.Dir(dir) {
			found.dirs = append(found.dirs, mount[4]+dir)
		}
		found.dirs = append(found.dirs, mount[4])
		break
	}
	return found
}

// IOLimit is the lowest limit on a device's reads or writes; 0: none.
type IOLimit struct{ IOPS, BytesPerSecond uint64 }

func (l *IOLimit) lower(to IOLimit) {
	lowest := func(a, b uint64) uint64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }
	l.IOPS, l.BytesPerSecond = lowest(l.IOPS, to.IOPS), lowest(l.BytesPerSecond, to.BytesPerSecond)
}

// ReadIOLimits returns the limits by device number, such as "8:0".
func (c Cgroups) ReadIOLimits() map[string]IOLimit {
	limits := map[string]IOLimit{}
	add := func(device, key, value string) {
		limit := limits[device]
		if strings.HasSuffix(key, "iops") {
			limit.lower(IOLimit{IOPS: parseNumber(value)})
		} else {
			limit.lower(IOLimit{BytesPerSecond: parseNumber(value)})
		}
		limits[device] = limit
	}
	if c.io.isV1 && len(c.io.dirs) > 0 { // These limits are not inherited.
		for _, key := range []string{"read_iops", "write_iops", "read_bps", "write_bps"} {
			for line := range strings.Lines(c.host.read(c.io.dirs[0] + "/blkio.throttle." + key + "_device")) {
				device, value, _ := strings.Cut(line, " ")
				add(device, key, value)
			}
		}
		return limits
	}
	for _, dir := range c.io.dirs {
		for line := range strings.Lines(c.host.read(dir + "/io.max")) {
			device, settings, _ := strings.Cut(line, " ")
			for setting := range strings.FieldsSeq(settings) {
				key, value, _ := strings.Cut(setting, "=")
				add(device, key, value)
			}
		}
	}
	return limits
}
