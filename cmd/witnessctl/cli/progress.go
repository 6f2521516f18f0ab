package cli

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

// This file reports slow operations of witnessctl on stderr.

// progressPrinter shows progress in one redrawn line on a terminal, and otherwise in periodic lines.
type progressPrinter struct {
	mu       sync.Mutex
	err      io.Writer
	terminal bool
	width    func() int // of the terminal; 0 if unknown
	painted  bool
}

// newProgressPrinter returns a printer for stderr, which may be a terminal of the given width.
func newProgressPrinter(stderr io.Writer, terminal bool, width func() int) *progressPrinter {
	return &progressPrinter{err: stderr, terminal: terminal, width: width}
}

// When the first progress message appears, and how often it is repeated.
const (
	progressDelay            = 2 * time.Second
	terminalProgressInterval = time.Second
	pipeProgressInterval     = 10 * time.Second
)

// Start displays the text that what returns, until stop is called.
func (p *progressPrinter) Start(what func() string) (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { p.updateLoop(done, what) })
	return func() {
		close(done)
		wg.Wait()
	}
}

func (p *progressPrinter) updateLoop(done <-chan struct{}, what func() string) {
	start := clock.Now()
	tick := pipeProgressInterval
	if p.terminal {
		tick = terminalProgressInterval
	}
	for next := progressDelay; ; next = tick {
		select {
		case <-done:
			p.mu.Lock()
			defer p.mu.Unlock()
			p.clearLocked()
			return
		case <-time.After(next):
		}
		text := table.Clean(fmt.Sprintf("... %s (%s)", what(), view.Duration(clock.Since(start))))
		p.mu.Lock()
		if p.terminal {
			// A wrapped line could not be erased.
			p.write("\r\x1b[K" + table.Cut(text, cmp.Or(p.width(), 80)-1))
			p.painted = true
		} else {
			p.write(text + "\n")
		}
		p.mu.Unlock()
	}
}

// clearLocked erases the progress line.
func (p *progressPrinter) clearLocked() {
	if p.painted {
		p.write("\r\x1b[K")
		p.painted = false
	}
}

// withLineCleared erases the progress line and calls write with the lock held.
func (p *progressPrinter) withLineCleared(write func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearLocked()
	return write()
}

// printNote prints a message that stays on the screen.
func (p *progressPrinter) printNote(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearLocked()
	p.write("... " + table.Clean(text) + "\n")
}

// write ignores errors, because progress output is optional.
func (p *progressPrinter) write(text string) {
	_, _ = io.WriteString(p.err, text)
}
