package health

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// DiskCounters is what a directory's file system is stored on.
type DiskCounters struct {
	Number string // major:minor
	// Name is that of the block device. It is empty for a file system without one, such as btrfs, ZFS, NFS or overlay.
	Name string
	Dir  string // where it is probed

	lower []string // the numbers of the devices below it
}

// FindDisk returns the disk under a directory. It blocks if that disk hangs.
func (h HostCounters) FindDisk(dir string) (DiskCounters, error) {
	number, err := readDeviceNumber(dir)
	if err != nil {
		return DiskCounters{}, err
	}
	d := DiskCounters{Number: number, Dir: dir}
	if device, _ := filepath.EvalSymlinks(h.Root + "/sys/dev/block/" + number); device != "" {
		d.Name, d.lower = filepath.Base(device), listLowerDevices(device)
	}
	return d, nil
}

// listLowerDevices returns the disk under a partition, or the members of a logical volume or array, and so on down.
func listLowerDevices(device string) (numbers []string) {
	lower, _ := filepath.Glob(device + "/slaves/*") // The pattern is valid.
	if _, err := os.Stat(device + "/partition"); err == nil {
		lower = append(lower, filepath.Dir(device))
	}
	for _, link := range lower {
		if dir, err := filepath.EvalSymlinks(link); err == nil {
			numbers = append(numbers, strings.TrimSpace(HostCounters{}.read(dir+"/dev")))
			numbers = append(numbers, listLowerDevices(dir)...)
		}
	}
	return numbers
}

// SelectLimit returns the lowest of the limits that apply to the disk or to a device below it.
func (d DiskCounters) SelectLimit(limits map[string]IOLimit) IOLimit {
	limit := limits[d.Number]
	for _, number := range d.lower {
		limit.lower(limits[number])
	}
	return limit
}

// Meter reads one disk's counters. Where the kernel has none, those of the probes take their place.
type Meter struct {
	DiskCounters

	host  HostCounters
	stat  *os.File // nil: no counters
	probe probeCounters
}

// OpenMeter keeps a descriptor of the disk's counters, but none in its file system, which must stay free to unmount.
func (h HostCounters) OpenMeter(d DiskCounters) *Meter {
	m := &Meter{DiskCounters: d, host: h}
	device := "/sys/dev/block/" + d.Number
	// A partition has the queue of its disk.
	if strings.TrimSpace(h.read(device+"/queue/iostats")+h.read(device+"/../queue/iostats")) != "0" {
		m.stat, _ = os.Open(h.Root + device + "/stat")
	}
	return m
}

// Close does not wait for a probe.
func (m *Meter) Close() {
	if m.stat != nil {
		_ = m.stat.Close() // It was only read.
	}
}

// HasCounters reports whether the kernel counts the disk's requests.
func (m *Meter) HasCounters() bool { return m.stat != nil }

// Read returns the counters.
func (m *Meter) Read() hosthealth.DiskReading {
	r := m.probe.read()
	if m.stat == nil {
		return r
	}
	var buf [512]byte
	n, _ := m.stat.ReadAt(buf[:], 0) // A device that is gone has empty counters.
	counted := parseDiskStat(strings.Fields(string(buf[:n])))
	counted.PendingProbe = r.PendingProbe
	return counted
}

// ReadShared returns the counters of the devices below the disk. If those are unknown, it returns the counters of every
// disk and network interface, since any of them may carry the file system's requests.
func (m *Meter) ReadShared() (shared []hosthealth.Work) {
	if m.stat != nil {
		for _, number := range m.lower {
			shared = append(shared, parseDiskStat(strings.Fields(m.host.read("/sys/dev/block/"+number+"/stat"))).Work)
		}
		return shared
	}
	const firstCounter = 3
	for line := range strings.Lines(m.host.read("/proc/diskstats")) {
		if fields := strings.Fields(line); len(fields) > firstCounter {
			shared = append(shared, parseDiskStat(fields[firstCounter:]).Work)
		}
	}
	interfaces := readProcess(m.host, 0, procfs.Proc.NetDev)
	for _, name := range slices.Sorted(maps.Keys(interfaces)) { // Readings are compared by position.
		bytes := interfaces[name].RxBytes + interfaces[name].TxBytes
		shared = append(shared, hosthealth.Work{Requests: bytes / (1 << 20), Bytes: bytes})
	}
	return shared
}

// parseDiskStat reads the fields that the kernel's Documentation/block/stat.rst describes. procfs cannot read them
// from an open file, or by device number.
func parseDiskStat(fields []string) hosthealth.DiskReading {
	const (
		reads, readSectors, readTicks, writes, writeSectors, writeTicks = 0, 2, 3, 4, 6, 7
		inFlight, ioTicks, discards, discardSectors                     = 8, 9, 11, 13
		sectorSize                                                      = 512
	)
	n := func(i int) uint64 { return numberAt(fields, i) }
	return hosthealth.DiskReading{
		Work: hosthealth.Work{
			Requests: n(reads) + n(writes) + n(discards),
			Bytes:    (n(readSectors) + n(writeSectors) + n(discardSectors)) * sectorSize,
		},
		Busy:     time.Duration(n(ioTicks)) * time.Millisecond,
		Waited:   time.Duration(n(readTicks)+n(writeTicks)) * time.Millisecond,
		InFlight: n(inFlight) > 0,
	}
}
