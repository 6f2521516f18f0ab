package secrets

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// scanInterval is shorter than the lifetime of the programs that clone a database.
const scanInterval = 10 * time.Millisecond

// Processes repeatedly scans the command lines and readable environments of all processes.
type Processes struct {
	secrets Secrets
	stop    context.CancelFunc
	ended   sync.WaitGroup
	found   map[string]bool // owned by the goroutine until ended
	seen    map[string]bool // names of programs
}

// Watch scans until Found is called, and at least once.
func (s Secrets) Watch(ctx context.Context) *Processes {
	ctx, stop := context.WithCancel(ctx)
	p := &Processes{secrets: maps.Clone(s), stop: stop, found: map[string]bool{}, seen: map[string]bool{}}
	p.ended.Go(func() {
		ticker := time.NewTicker(scanInterval)
		defer ticker.Stop()
		for {
			p.scanOnce()
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
		}
	})
	return p
}

// Found stops scanning, and returns the leaks and the names of the scanned programs.
func (p *Processes) Found() (found, programs []string) {
	p.stop()
	p.ended.Wait()
	return slices.Sorted(maps.Keys(p.found)), slices.Sorted(maps.Keys(p.seen))
}

func (p *Processes) scanOnce() {
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range lines {
		line, err := os.ReadFile(path)
		if err != nil || len(line) == 0 {
			continue // exited, or a kernel thread
		}
		program := filepath.Base(string(line[:max(0, slices.Index(line, 0))]))
		p.seen[program] = true
		for _, what := range p.secrets.In(line) {
			p.found[what+" is on a command line of "+program] = true
		}
		environment, err := os.ReadFile(filepath.Join(filepath.Dir(path), "environ"))
		if err != nil {
			continue // another user's process
		}
		for _, what := range p.secrets.In(environment) {
			p.found[what+" is in the environment of "+program] = true
		}
	}
}
