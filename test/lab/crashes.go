package lab

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// crashMarker matches the start of a panic, a fatal error or a race report, and the stack of a recovered panic.
var crashMarker = regexp.MustCompile(`(?m)^(panic: |fatal error: |WARNING: DATA RACE)|goroutine \d+ \[running`)

// excerptBytes is how much of such a report is quoted.
const excerptBytes = 1500

// crash is a failure of a node, a host's agent or a command.
type crash struct{ name, text string }

// crashLog collects the unexpected exits, panics and race reports of a fleet's programs.
type crashLog struct {
	mu       sync.Mutex
	found    []crash
	expected []*crash
	logs     map[string]*watchedLog // by path
}

type watchedLog struct {
	name    string
	scanned int64 // bytes
}

// ExpectExit declares that the named node or host's agent may exit by itself until undo is called, if its output
// contains the text. Exits that the lab causes need no declaration, and a panic is never expected.
func (f *Fleet) ExpectExit(name, text string) (undo func()) {
	c, e := &f.crashes, &crash{name, text}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expected = append(c.expected, e)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.expected = slices.DeleteFunc(c.expected, func(other *crash) bool { return other == e })
	}
}

// WatchLog has a file searched for panics and race reports. It is for programs that the caller starts itself.
func (f *Fleet) WatchLog(name, path string) {
	c := &f.crashes
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.logs == nil {
		c.logs = map[string]*watchedLog{}
	}
	if c.logs[path] == nil {
		c.logs[path] = &watchedLog{name: name}
	}
}

// startService starts a node or an agent, which must run until the lab ends it or mayExit returns true.
func (f *Fleet) startService(name string, p program, mayExit func() bool) (*process, error) {
	if target, err := os.Readlink(p.log); err == nil {
		p.log = target // the link is on a machine's disk, which may be gone when the log is read
	}
	f.WatchLog(name, p.log)
	var offset int64
	if info, err := os.Stat(p.log); err == nil {
		offset = info.Size()
	}
	p.onExit = func(state *os.ProcessState, requested bool) {
		if requested && state.ExitCode() <= 0 || mayExit != nil && mayExit() {
			return
		}
		output := strings.TrimSpace(string(readFrom(p.log, offset)))
		last := output[strings.LastIndex(output, "\n")+1:]
		if requested && strings.Contains(last, "context canceled") {
			return // it was stopped while it started
		}
		c := &f.crashes
		c.mu.Lock()
		defer c.mu.Unlock()
		if !slices.ContainsFunc(c.expected, func(e *crash) bool {
			return e.name == name && strings.Contains(output, e.text)
		}) {
			c.addLocked(crash{name, fmt.Sprintf("%s exited unexpectedly (%v): %s", filepath.Base(p.path), state, last)})
		}
	}
	return startProcess(p)
}

// readFrom returns the rest of a log. A program that has not run has none.
func readFrom(path string, offset int64) []byte {
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	text, _ := io.ReadAll(io.NewSectionReader(file, offset, 1<<62))
	return text
}

// addLocked drops repetitions, because a supervisor restarts a failing agent ten times a second.
func (c *crashLog) addLocked(e crash) {
	if !slices.Contains(c.found, e) {
		c.found = append(c.found, e)
	}
}

func (c *crashLog) scanLocked(name string, output []byte) {
	if at := crashMarker.FindIndex(output); at != nil {
		c.addLocked(crash{name, string(output[at[0]:min(len(output), at[0]+excerptBytes)])})
	}
}

// ScanOutput searches the output of one of the product's commands for panics and race reports.
func (f *Fleet) ScanOutput(name string, output []byte) {
	f.crashes.mu.Lock()
	defer f.crashes.mu.Unlock()
	f.crashes.scanLocked(name, output)
}

// scanLogs searches the new lines of all logs.
func (c *crashLog) scanLogs() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for path, log := range c.logs {
		text := readFrom(path, log.scanned)
		text = text[:bytes.LastIndexByte(text, '\n')+1]
		log.scanned += int64(len(text))
		c.scanLocked(log.name, text)
	}
}

// TakeCrashes returns the unexpected exits, panics and race reports that no earlier call has returned. If p is not nil,
// those of other pairs' hosts are left for a later call.
func (f *Fleet) TakeCrashes(p *Pair) error {
	others := map[string]bool{}
	f.adding.Lock()
	for _, pair := range f.Pairs {
		for _, h := range pair.AllHosts() {
			others[h.Name] = p != nil && !slices.Contains(p.AllHosts(), h)
		}
	}
	f.adding.Unlock()
	c := &f.crashes
	c.scanLogs()
	c.mu.Lock()
	defer c.mu.Unlock()
	var errs []error
	var left []crash
	for _, e := range c.found {
		if others[e.name] {
			left = append(left, e)
		} else {
			errs = append(errs, fmt.Errorf("%s: %s", e.name, e.text))
		}
	}
	c.found = left
	return errors.Join(errs...)
}
