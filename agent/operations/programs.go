package operations

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// defaultProgramTimeout applies to a program without a configured timeout.
const defaultProgramTimeout = time.Hour

// Programs runs configured scripts at the witness's request, once per campaign, even across agent restarts
// and leader changes. It is safe for concurrent use.
type Programs struct {
	named   map[string]config.Program
	file    string // stores the latest order and its result
	runner  *hook.Runner
	log     *slog.Logger
	changed func() // there is something new to report

	mu      sync.Mutex
	state   link.ProgramState
	damaged bool // the file could not be read, so the next order may have been run already
}

// OpenPrograms loads the previous agent process's state. An interrupted program has unknown effects, so it is not
// retried automatically.
func OpenPrograms(ctx context.Context, c config.Config, file string, log *slog.Logger, changed func()) *Programs {
	p := &Programs{named: c.Programs, file: file, log: log, changed: changed}
	var hooks []hook.Hook
	for name, program := range c.Programs {
		if program.Timeout == 0 {
			program.Timeout = defaultProgramTimeout
		}
		hooks = append(hooks, hook.Hook{Instances: []string{name}, Command: program.Command, Timeout: program.Timeout})
	}
	p.runner = hook.New(ctx, hook.Options{Hooks: hooks, Environ: os.LookupEnv, Logger: log, OnDone: p.handleResult})
	raw, err := filesys.Read(file)
	if err != nil || json.Unmarshal(raw, &p.state) != nil {
		p.state = link.ProgramState{}
		p.damaged = !errors.Is(err, fs.ErrNotExist)
		return p
	}
	if !p.state.Ended {
		p.state.Ended = true
		p.state.Detail = "the agent exited while the program was running"
	}
	return p
}

// ApplyOrder starts the ordered program. The witness repeats the order until it has received the result.
func (p *Programs) ApplyOrder(o link.ProgramOrder) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o == (link.ProgramOrder{}) || o.Campaign == p.state.Order.Campaign ||
		(p.state.Order.Campaign != "" && !p.state.Ended) {
		return
	}
	p.state = link.ProgramState{Order: o}
	if p.damaged {
		p.damaged = false
		go p.handleResult(hook.Result{Instance: o.Program, Detail: "not started: " + p.file +
			" was damaged, so the program may have run already; check the host, then repeat the command"})
		return
	}
	if _, known := p.named[o.Program]; !known {
		p.state.Ended = true
		p.state.Detail = "the agent's configuration has no program named " + o.Program + " (programs)"
		go p.changed()
		return
	}
	go p.startProgram(p.state)
}

// startProgram saves the order first. Otherwise a restarted agent would run the program again.
func (p *Programs) startProgram(s link.ProgramState) {
	if err := p.saveState(s); err != nil {
		p.publishResult(link.ProgramState{Order: s.Order, Ended: true, Detail: "not started: " + err.Error()})
		return
	}
	p.log.Info("started a program at the witness's request", "program", s.Order.Program, "campaign", s.Order.Campaign)
	p.runner.Run(hook.Event{Instance: s.Order.Program, Reason: s.Order.Campaign})
}

func (p *Programs) handleResult(r hook.Result) {
	s := p.State()
	s.Ended = true
	s.OK = r.OK
	s.Detail = r.Detail
	if err := p.saveState(s); err != nil {
		p.log.Error("could not save a program's result", "program", r.Instance, "error", err)
	}
	p.publishResult(s)
}

func (p *Programs) publishResult(s link.ProgramState) {
	p.mu.Lock()
	p.state = s
	p.mu.Unlock()
	p.changed()
}

func (p *Programs) saveState(s link.ProgramState) error {
	raw, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return filesys.Replace(p.file, raw, true)
}

// State returns the latest order and its result.
func (p *Programs) State() link.ProgramState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// Close terminates a running program.
func (p *Programs) Close() { p.runner.Close() }
