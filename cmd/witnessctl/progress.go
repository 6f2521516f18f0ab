package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

// progress reports slow operations on stderr: in one redrawn line on a terminal, and otherwise in periodic lines.
type progress struct {
	mu       sync.Mutex
	err      io.Writer
	terminal bool
	width    func() int // of the terminal; 0 if unknown
	painted  bool
}

// When the first progress message appears, and how often it is repeated.
const (
	patience      = 2 * time.Second
	tickTerminal  = time.Second
	tickElsewhere = 10 * time.Second
)

// during displays the text that what returns, until stop is called.
func (p *progress) during(what func() string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var teller sync.WaitGroup
	teller.Go(func() { p.tell(ctx, what) })
	return func() {
		cancel()
		teller.Wait()
	}
}

func (p *progress) tell(ctx context.Context, what func() string) {
	start := time.Now()
	tick := tickElsewhere
	if p.terminal {
		tick = tickTerminal
	}
	for next := patience; ; next = tick {
		select {
		case <-ctx.Done():
			p.mu.Lock()
			defer p.mu.Unlock()
			p.clear()
			return
		case <-time.After(next):
		}
		text := table.Clean(fmt.Sprintf("... %s (%s)", what(), view.Duration(time.Since(start))))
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

// clear erases the progress line.
func (p *progress) clear() {
	if p.painted {
		p.write("\r\x1b[K")
		p.painted = false
	}
}

// around erases the progress line and calls write with the lock held.
func (p *progress) around(write func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clear()
	return write()
}

// say prints a message that stays on the screen.
func (p *progress) say(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clear()
	p.write("... " + table.Clean(text) + "\n")
}

// write ignores errors, because progress output is optional.
func (p *progress) write(text string) {
	_, _ = io.WriteString(p.err, text)
}
