package health

import (
	"cmp"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/prometheus/procfs"
)

// Cgroups are the directories whose I/O limits apply to a process: those of its cgroups and their ancestors.
type Cgroups struct {
	host       HostCounters
	membership []procfs.Cgroup
	io         hierarchy
}

type hierarchy struct {
	dirs []string
	isV1 bool
}

// FindCgroups returns the cgroups of a process, or else those of the agent, with which a container's limits are shared.
// It returns known if the process has not moved.
func (h HostCounters) FindCgroups(pid int, known Cgroups) Cgroups {
	membership := readProcess(h, pid, procfs.Proc.Cgroups)
	if len(membership) == 0 {
		membership = readProcess(h, 0, procfs.Proc.Cgroups)
	}
	if reflect.DeepEqual(membership, known.membership) {
		return known
	}
	mounts := readProcess(h, 0, procfs.Proc.MountInfo)
	if len(mounts) == 0 {
		return Cgroups{host: h} // The next call tries again.
	}
	return Cgroups{h, membership, findHierarchy(membership, mounts)}
}

// findHierarchy prefers the I/O controller of cgroup v1, which is then missing from the unified hierarchy.
func findHierarchy(membership []procfs.Cgroup, mounts []*procfs.MountInfo) (found hierarchy) {
	const controller = "blkio"
	var group string
	for _, c := range membership {
		switch {
		case slices.Contains(c.Controllers, controller):
			group = c.Path
			found.isV1 = true
		case len(c.Controllers) == 0 && !found.isV1:
			group = c.Path
		}
	}
	for _, mount := range mounts {
		_, hasController := mount.SuperOptions[controller]
		isV1 := mount.FSType == "cgroup" && hasController
		isMatch := (found.isV1 && isV1) || (!found.isV1 && mount.FSType == "cgroup2")
		// A container may have only a subtree mounted.
		below, isVisible := strings.CutPrefix(group+"/", strings.TrimSuffix(mount.Root, "/")+"/")
		if !isMatch || !isVisible {
			continue
		}
		for dir := path.Clean("/" + below); dir != "/"; dir = path.Dir(dir) {
			found.dirs = append(found.dirs, mount.MountPoint+dir)
		}
		found.dirs = append(found.dirs, mount.MountPoint)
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
