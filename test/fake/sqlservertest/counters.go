package sqlservertest

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// counter is a row of sys.dm_os_performance_counters.
type counter struct {
	name, database string
	value          int64
}

// totals holds the cumulative counters by database. They grow at the rate that the model reports at each query.
type totals struct {
	at     time.Time
	redone map[string]int64
	sent   map[string]model.LSN
	bytes  map[string]int64
}

// advanceTo adds the work done since the last query.
func (t *totals) advanceTo(all []model.Mirroring, at time.Time) {
	if t.redone == nil {
		*t = totals{at: at, redone: map[string]int64{}, sent: map[string]model.LSN{}, bytes: map[string]int64{}}
	}
	passed := at.Sub(t.at)
	t.at = at
	for _, m := range all {
		t.redone[m.Database] += int64(float64(m.RedoRateKB<<10) * passed.Seconds())
		before, ok := t.sent[m.Database]
		if m.RoleDesc == "PRINCIPAL" && ok {
			const block = 512
			t.bytes[m.Database] += max(0, int64(m.FailoverLSN.Block)-int64(before.Block)) * block
		}
		t.sent[m.Database] = m.FailoverLSN
	}
}

// queuesView returns the counters of the mirroring sessions.
func queuesView(i *run) tds.Result {
	var all []counter
	sessions := i.model.Mirroring()
	i.mu.Lock()
	defer i.mu.Unlock()
	i.totals.advanceTo(sessions, time.Now())
	for _, m := range sessions {
		if m.GUID == "" {
			continue
		}
		all = append(all,
			counter{"Redo Queue KB", m.Database, m.RedoQueueKB},
			counter{"Log Send Queue KB", m.Database, m.SendQueueKB},
			counter{"Redo Bytes/sec", m.Database, i.totals.redone[m.Database]},
			counter{"Log Bytes Sent/sec", m.Database, i.totals.bytes[m.Database]},
			counter{"Transaction Delay", m.Database, 0})
	}
	return countersView(all)
}

// logsView shows the usage of the transaction logs.
func logsView(i *run) tds.Result {
	var all []counter
	for _, d := range i.allDatabases() {
		all = append(all, counter{"Percent Log Used", d.Name, i.knobs.logUsed(d.Name)})
	}
	return countersView(all)
}

// countersView pads texts to their fixed width, as the real view does.
func countersView(all []counter) tds.Result {
	wide := func(s string) any { return fmt.Sprintf("%-128s", s) }
	type C = counter
	return view(all,
		field[C]{"instance_name", tds.Text, func(c C) any { return wide(c.database) }},
		field[C]{"counter_name", tds.Text, func(c C) any { return wide(c.name) }},
		field[C]{"cntr_value", tds.BigInt, func(c C) any { return c.value }},
	)
}

// diagnosticsResult returns the result of sp_server_diagnostics.
func (i *run) diagnosticsResult() tds.Result {
	r := tds.Result{Columns: []tds.Column{
		{Name: "create_time", Kind: tds.DateTime}, {Name: "component_type", Kind: tds.Text},
		{Name: "component_name", Kind: tds.Text}, {Name: "state", Kind: tds.Int},
		{Name: "state_desc", Kind: tds.Text}, {Name: "data", Kind: tds.Text},
	}}
	for _, name := range []string{"system", "resource", "query_processing", "io_subsystem", "events"} {
		state := i.knobs.componentState(name)
		code := map[string]int64{"unknown": 0, "clean": 1, "warning": 2, "error": 3}[state]
		r.Rows = append(r.Rows, []any{time.Now(), "instance", name, code, state, "<" + name + "/>"})
	}
	return r
}
