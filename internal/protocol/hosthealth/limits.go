package hosthealth

import (
	"cmp"
	"time"
)

// Limits separate a sick host from a busy one. They are the section sick of the agent's configuration. A field that is
// zero has its default.
type Limits struct {
	// A disk is slow if it completes fewer requests than DiskMinIOPS, and also fewer megabytes than DiskMinMBPerSecond,
	// in each second that it is busy.
	DiskMinIOPS        int `yaml:"disk_min_iops"`
	DiskMinMBPerSecond int `yaml:"disk_min_mb_per_second"`
	// DiskTimeout is how long a disk must be slow or hung to be called so.
	DiskTimeout time.Duration `yaml:"disk_timeout"`
	// MinCPUPercent is the least CPU time, in percent of one CPU, to which a database is ordinarily limited. One that
	// gets more is only busy.
	MinCPUPercent int `yaml:"min_cpu_percent"`
}

// DefaultLimits returns the defaults. Those for disks come from measurements on emulated disks.
func DefaultLimits() Limits {
	return Limits{DiskMinIOPS: 50, DiskMinMBPerSecond: 5, DiskTimeout: 10 * time.Second, MinCPUPercent: 50}
}

func (l Limits) withDefaults() Limits {
	d := DefaultLimits()
	return Limits{
		DiskMinIOPS:        cmp.Or(l.DiskMinIOPS, d.DiskMinIOPS),
		DiskMinMBPerSecond: cmp.Or(l.DiskMinMBPerSecond, d.DiskMinMBPerSecond),
		DiskTimeout:        cmp.Or(l.DiskTimeout, d.DiskTimeout),
		MinCPUPercent:      cmp.Or(l.MinCPUPercent, d.MinCPUPercent),
	}
}
