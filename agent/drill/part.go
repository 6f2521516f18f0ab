package drill

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// Task is a host's current step in a drill.
type Task int

// The tasks. A host that receives GoOn for an unknown drill has restarted, and reports that.
const (
	None  Task = iota
	Open       // create the writer's table: this host is the primary
	Write      // start writing
	GoOn       // keep writing
	Count      // verify the rows and drop the table
	Fall       // simulate the loss of this host
)

// Order is the witness's instruction to a host in a drill.
type Order struct {
	Drill string // the drill's ID
	Task  Task
	// Silence is the length of the simulated outage; see [Fall].
	Silence time.Duration
}

// State is a host's reported progress in a drill.
type State struct {
	Unable  string // why this host cannot run drills; empty if it can
	Drill   string // the drill that the other fields describe
	Writing bool   // rows are acknowledged
	Counted bool   // the result is available
	Trouble string // the error and its remedy
	Result  Result
}

const (
	openTimeout  = 2 * time.Minute // databases run a checkpoint first
	countTimeout = 3 * time.Minute
	// findTimeout is short, because a drill that was aborted at its start has no table, and blocks planned work meanwhile.
	findTimeout = 20 * time.Second
)

// Part is one instance's part in drills. It is safe for concurrent use.
type Part struct {
	engine  engine.Driller // nil if the engine does not support drills
	kind    string
	log     *slog.Logger
	changed func() // there is something new to report

	mu    sync.Mutex
	want  Order
	hosts map[string]string // service addresses by host
	state State
	wake  chan struct{}
}

// NewPart returns an instance's Part. changed is called when there is news to report, and must not block.
func NewPart(eng engine.Engine, log *slog.Logger, changed func()) *Part {
	p := &Part{kind: eng.Kind(), log: log, changed: changed, wake: make(chan struct{}, 1)}
	p.engine, _ = eng.(engine.Driller)
	if p.engine == nil {
		p.state.Unable = "its engine " + p.kind + " has no writer for drills"
	}
	return p
}

// SetOrder sets the order and the pair's service addresses. It is called with each answer from the witness.
func (p *Part) SetOrder(o Order, hosts map[string]string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o == p.want {
		return
	}
	p.want = o
	p.hosts = hosts
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// State returns the state to report to the witness.
func (p *Part) State() State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

func (p *Part) setState(s State) {
	p.mu.Lock()
	differs := p.state.Drill != s.Drill || p.state.Writing != s.Writing || p.state.Counted != s.Counted ||
		p.state.Trouble != s.Trouble
	p.state = s
	p.mu.Unlock()
	if differs {
		p.changed()
	}
}

// Run executes orders until ctx is canceled.
func (p *Part) Run(ctx context.Context) {
	if p.engine == nil {
		return
	}
	var writer *Writer
	var of string // the writer's drill
	defer func() {
		if writer != nil {
			writer.Close(ctx)
		}
	}()
	for {
		var began <-chan struct{}
		if writer != nil && !p.State().Writing {
			began = writer.Began()
		}
		select {
		case <-ctx.Done():
			return
		case <-began:
			p.setState(State{Drill: of, Writing: true})
			continue
		case <-p.wake:
		}
		p.mu.Lock()
		want := p.want
		hosts := p.hosts
		p.mu.Unlock()
		if writer != nil && want.Drill != of { // the drill was aborted
			p.finishWriter(ctx, of, writer)
			writer = nil
		}
		switch want.Task {
		case Open:
			p.createTable(ctx, want.Drill)
		case Write:
			if writer == nil {
				p.setState(State{Drill: want.Drill})
				writer = NewWriter(ctx, p.openTables(want.Drill, hosts))
				of = want.Drill
			}
		case GoOn:
			if writer == nil {
				p.setState(State{Drill: want.Drill, Trouble: "the agent was restarted, which stopped the drill's writer"})
			}
		case Count:
			if writer != nil {
				p.finishWriter(ctx, of, writer)
				writer = nil
			} else if current := p.State(); current.Drill != want.Drill || !current.Counted {
				p.dropLeftovers(ctx, want.Drill, p.openTables(want.Drill, hosts))
			}
		case None, Fall:
		}
	}
}

func (p *Part) openTables(drill string, hosts map[string]string) map[string]engine.DrillTable {
	tables := map[string]engine.DrillTable{}
	for host, address := range hosts {
		tables[host] = p.engine.DrillAt(address, drill)
	}
	return tables
}

func (p *Part) createTable(ctx context.Context, drill string) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	s := State{Drill: drill}
	if err := p.engine.OpenDrill(ctx, drill); err != nil {
		s.Trouble = "could not create the drill's table: " + engine.OneLine(err.Error())
	}
	p.setState(s)
}

func (p *Part) finishWriter(ctx context.Context, drill string, w *Writer) {
	if w.countAcks() == 0 {
		w.stop()
		w.ended.Wait()
		p.dropLeftovers(ctx, drill, w.tables)
		return
	}
	ctx, cancel := context.WithTimeoutCause(ctx, countTimeout, errors.New("no host accepts writes"))
	defer cancel()
	result, err := w.Count(ctx)
	p.reportResult(ctx, State{Drill: drill, Result: result}, err)
}

// dropLeftovers drops the table of a writer that has committed nothing, or was lost in an agent restart.
func (p *Part) dropLeftovers(ctx context.Context, drill string, tables map[string]engine.DrillTable) {
	ctx, cancel := context.WithTimeoutCause(ctx, openTimeout, errors.New("no host accepts writes"))
	defer cancel()
	finding, stop := context.WithTimeout(ctx, findTimeout)
	defer stop()
	_, err := atPrimary(finding, tables, 0, engine.DrillTable.Rows)
	if err == nil {
		err = Drop(ctx, tables, 0)
	} else {
		p.log.InfoContext(ctx, "could not find the drill's table", "drill", drill, "error", err)
		err = errors.New("nothing was measured: no host accepted a test row; the next drill drops any leftover table")
	}
	for _, table := range tables {
		table.Close(ctx)
	}
	p.reportResult(ctx, State{Drill: drill, Trouble: "nothing was measured: the writer was not running"}, err)
}

func (p *Part) reportResult(ctx context.Context, s State, err error) {
	s.Counted = true
	if err != nil {
		p.log.WarnContext(ctx, "could not finish the drill", "drill", s.Drill, "error", err)
		s.Trouble = engine.OneLine(err.Error())
	}
	p.setState(s)
}
