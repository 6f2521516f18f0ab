//go:build linux

package process

import (
	"time"

	"github.com/prometheus/procfs"
)

// Usage is what a process has consumed so far. Its growth shows that a server works although it does not answer.
type Usage struct {
	CPU           time.Duration
	Read, Written int64 // in bytes, including the page cache and sockets
}

// ReadUsage returns a process's usage. After an error, it has the CPU time if only the rest is hidden from this user.
func ReadUsage(pid int) (Usage, error) {
	const tick = 10 * time.Millisecond
	p, err := procfs.NewProc(pid)
	if err != nil {
		return Usage{}, err
	}
	stat, err := p.Stat()
	if err != nil {
		return Usage{}, err
	}
	io, err := p.IO()
	return Usage{CPU: time.Duration(stat.UTime+stat.STime) * tick, Read: int64(io.RChar), Written: int64(io.WChar)}, err
}
