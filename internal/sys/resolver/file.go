package resolver

import (
	"encoding/json"
	"net/netip"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// FileName is the name of [Options.File] in a node's data directory and in an agent's state directory.
const FileName = "addresses.json"

// saveInterval is the least time between two writes, which also applies after a failure.
const saveInterval = 2 * time.Second

// IsOwnFile reports whether a directory entry is the file or its unfinished replacement. Neither is state: a directory
// that holds nothing else is empty.
func IsOwnFile(name string) bool { return name == FileName || name == FileName+".new" }

// loadFiles returns the saved addresses by name. Later files take precedence. A missing or damaged file is ignored,
// because its names can be resolved again.
func loadFiles(paths ...string) map[string][]netip.Addr {
	all := map[string][]netip.Addr{}
	for _, path := range paths {
		var saved map[string][]netip.Addr
		if raw, err := filesys.Read(path); err != nil || json.Unmarshal(raw, &saved) != nil {
			continue
		}
		for host, addresses := range saved {
			addresses = slices.DeleteFunc(addresses, func(ip netip.Addr) bool { return !ip.IsValid() })
			if isName(host) && len(addresses) > 0 {
				all[host] = addresses
			}
		}
	}
	return all
}

// keepFile saves the addresses whenever they change. It has its own goroutine, so that a slow disk delays no lookup.
func (r *Resolver) keepFile() {
	for r.ctx.Err() == nil {
		select {
		case <-r.ctx.Done():
		case <-r.unsaved:
			if r.saveFile() != nil {
				signal(r.unsaved) // a disk that takes no writes is reported by the program's own checks
			}
			_ = clock.Sleep(r.ctx, saveInterval) // the loop checks for Close
		}
	}
	if len(r.unsaved) > 0 {
		_ = r.saveFile() // the next process resolves what is missing
	}
}

// saveFile syncs the file: the power cut that restarts this machine may take a name server with it.
func (r *Resolver) saveFile() error {
	known := map[string][]netip.Addr{}
	r.mu.Lock()
	for host, n := range r.names {
		if len(n.addresses) > 0 {
			known[host] = n.addresses
		}
	}
	r.mu.Unlock()
	raw, err := json.Marshal(known)
	if err != nil {
		return err
	}
	return filesys.Replace(r.o.File, raw, true)
}
