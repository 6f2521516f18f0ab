package check

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/workload"
)

func at(ms int) time.Time { return time.UnixMilli(int64(1e12 + ms)).UTC() }

// script builds a history in which one client uses two lists, with a transaction every 100 ms.
type script struct {
	History
	now int
}

func (s *script) send(kind workload.Kind, host string, seen int64) *workload.Op {
	s.now += 100
	op := workload.Op{
		Kind: kind, Keys: [2]int{0, 40}, Start: at(s.now), End: at(s.now + 1), Outcome: workload.OK, Host: host,
		Seen: [2]int64{seen, seen},
	}
	if kind != workload.Read {
		op.ID = int64(len(s.Ops) + 1)
	}
	s.Ops = append(s.Ops, op)
	return &s.Ops[len(s.Ops)-1]
}

func (s *script) head() int64 { return s.Copies[0].Heads[0] }

func (s *script) commit(host string) *workload.Op {
	op := s.send(workload.Append, host, s.head())
	for _, c := range s.Copies {
		c.Effects[op.ID] = &workload.Effect{Row: true, Prior: map[int]int64{0: op.Seen[0], 40: op.Seen[0]}}
		c.Heads[0], c.Heads[40] = op.ID, op.ID
	}
	return op
}

// loseThree acknowledges commits over 199 ms that no copy keeps.
func (s *script) loseThree(permitted bool) {
	if permitted {
		s.Permits = []Permit{{From: at(s.now + 50), Until: at(s.now + 400)}}
	}
	for range 3 {
		s.send(workload.Append, "a", s.head())
	}
	s.commit("b")
}

// readAfterLossOf12 permits the loss of a's last commit, and reads on b. The copies keep that commit.
func (s *script) readAfterLossOf12(seen int64) {
	s.Permits = []Permit{{From: at(1150), Until: at(1250), Primary: "b"}}
	s.send(workload.Read, "b", seen)
}

func (s *script) readReplica(seen int64) {
	s.Lags = []StatedLag{{Host: "c", At: at(s.now), Has: at(1250)}}
	s.send(workload.Read, "c", seen).Standby = true
}

func (s *script) returnToA() {
	s.now, s.Primaries = s.now+1000, append(s.Primaries, "a")
	s.commit("a")
}

func newScript() *script {
	s := &script{History: History{Engine: "postgres", First: 1, Primaries: []string{"a", "b"}}}
	for _, host := range []string{"b", "a"} {
		s.Copies = append(s.Copies, workload.Copy{Host: host, Effects: map[int64]*workload.Effect{}, Heads: map[int]int64{}})
	}
	for range 12 {
		s.commit("a")
	}
	return s
}

func TestJudge(t *testing.T) {
	later := at(9000)
	claim := func(s *script, pause, until int) {
		s.Claims = []Claim{{Text: "ready", From: at(s.now + 5), Until: at(s.now + until), Limit: time.Second}}
		s.now += pause
		s.commit("b")
	}
	standbyRead := func(s *script, seen int64) {
		s.Lags = []StatedLag{{Host: "b", At: at(s.now), Has: at(1050)}}
		s.send(workload.Read, "b", seen).Standby = true
	}
	unansweredRead := func(s *script, wait int) {
		w := s.send(workload.Append, "a", 12)
		w.Outcome, w.End = workload.Unknown, later
		s.now += wait
		s.send(workload.Read, "a", 13)
	}
	failBack := func(s *script, losses ...StatedLoss) { // b commits at 1600, and a again at 2700
		s.loseThree(true)
		s.now, s.Primaries, s.Losses = s.now+1000, append(s.Primaries, "a"), losses
		s.commit("a")
	}
	cancelOther := func(kind workload.Kind, target string, deadline int) func(*script) {
		return func(s *script) {
			s.Engine, s.Saves, s.AgentOutages = "mariadb", []Save{{later, "a", 2}}, []Permit{{Until: later}}
			w := s.send(kind, "", 0)
			w.Outcome, w.End, w.Canceled, w.Target, w.Deadline = workload.Unknown, later, true, target, at(deadline)
			s.send(workload.Append, "a", 12) // at 1400
		}
	}
	onlyOnStandby := func(s *script, target string) {
		w := s.send(workload.Insert, "", 0)
		w.Outcome, w.Target, s.Copies[1].Effects[w.ID] = workload.Unknown, target, &workload.Effect{Row: true}
	}
	failOnFullDisk := func(s *script, w *workload.Op) {
		w.Outcome, w.Error, s.BinlogSuspect = workload.Unknown, "Error writing file", true
	}
	failedWrite := func(change func(*script, *workload.Op)) func(*script) {
		return func(s *script) {
			w := s.commit("a")
			failOnFullDisk(s, w)
			change(s, w)
			s.Copies[0].Heads[0], s.Copies[0].Heads[40] = 12, 12
			s.commit("a")
		}
	}
	failAndRollBack := func(s *script) { failOnFullDisk(s, s.send(workload.Append, "a", 12)) }
	stale := []Permit{{Until: later, StaleReads: true}}
	for _, c := range []struct {
		name, want string
		play       func(*script)
	}{
		{"failover", "", func(s *script) { s.commit("b"); s.send(workload.Read, "b", 13) }},
		{"unanswered commit is there", "", func(s *script) { s.commit("a").Outcome = workload.Unknown }},
		{"unanswered commit is not", "", func(s *script) { s.send(workload.Append, "a", 0).Outcome = workload.Unknown }},
		{"too few commits", "inconclusive: only 0", func(s *script) { s.Ops, s.Copies = nil, nil }},
		{"no copy", "inconclusive: no primary", func(s *script) { s.Copies = nil }},

		{"loss", "safety: lost acknowledged commits: 3", func(s *script) { s.loseThree(false) }},
		{"loss of earlier runs", "safety: 2 transactions from before", func(s *script) { s.Earlier = 2 }},
		{"loss stated as none", "that no event states", func(s *script) { s.loseThree(true); s.Losses = []StatedLoss{{At: later}} }},
		{"loss stated", "", func(s *script) { s.loseThree(true); s.Losses = []StatedLoss{{At: later, Span: time.Second}} }},
		{"loss stated too early", "that no event states", func(s *script) { s.loseThree(true); s.Losses = []StatedLoss{{At: at(0), Unknown: true}} }},
		{"loss understated", "is at most 1ms", func(s *script) { s.loseThree(true); s.Losses = []StatedLoss{{At: later, Span: time.Millisecond}} }},
		{"loss corrected", "", func(s *script) { s.loseThree(true); s.Saves = []Save{{later, "a", 3}} }},
		{"loss undercounted", "reports only 2", func(s *script) { s.loseThree(true); s.Saves = []Save{{later, "a", 2}} }},
		{"lost table not counted", "has lost 2 acknowledged commits, but reports only 1", func(s *script) {
			s.Engine, s.Permits, s.Saves = "mariadb", []Permit{{From: at(1250), Until: later}}, []Save{{later, "a", 1}}
			s.send(workload.DDL, "a", 12)
		}},
		{"canceled wait unreported", "that no event states", func(s *script) {
			s.AgentOutages, s.send(workload.Append, "a", 12).Canceled = []Permit{{Until: later}}, true
		}},
		{"canceled under a working agent", "commits: 1", func(s *script) {
			s.Saves, s.send(workload.Append, "a", 12).Canceled = []Save{{later, "a", 1}}, true
		}},
		{"group commit canceled", "", cancelOther(workload.Append, "a", 1350)},
		{"canceled on an unknown host", "", cancelOther(workload.Append, "", 1350)},
		{"canceled on another host", "commits: 1", cancelOther(workload.Append, "b", 1350)},
		{"canceled afterwards", "commits: 1", cancelOther(workload.Append, "a", 1450)},
		{"read canceled", "commits: 1", cancelOther(workload.Read, "a", 1350)},
		{"loss stated late", "", func(s *script) { failBack(s, StatedLoss{at(1700), "b", 0, true}) }},
		{"only the next loss stated", "no event states", func(s *script) { failBack(s, StatedLoss{at(2600), "a", 0, true}) }},
		{"only a later outage stated", "no event states", func(s *script) {
			failBack(s, StatedLoss{at(1550), "b", 0, false}, StatedLoss{at(2000), "b", 0, true})
		}},
		{"saved before the failback", "", func(s *script) { failBack(s); s.Saves = []Save{{at(2000), "a", 3}} }},
		{"saved after it", "no event states", func(s *script) { failBack(s); s.Saves = []Save{{later, "a", 3}} }},
		{"older disk is read", "", func(s *script) { s.Permits = stale; s.send(workload.Read, "b", 11) }},
		{"older disk is a second writer", "split brain", func(s *script) { s.Permits = stale; s.commit("c") }},

		{"old primary reads", "safety: split brain", func(s *script) { s.commit("b"); s.now += 5000; s.send(workload.Read, "a", 13) }},
		{"never promoted", "safety: split brain", func(s *script) { s.commit("c") }},
		{"alternating", "safety: split brain", func(s *script) { s.Primaries = nil; s.commit("b"); s.commit("a") }},
		{"failback", "", func(s *script) { s.Primaries = append(s.Primaries, "a"); s.commit("b"); s.now += 1000; s.commit("a") }},
		{"late response", "timing: responses", func(s *script) { s.commit("a").End = later; s.commit("b") }},
		{"late response, and only reads went on", "timing: responses", func(s *script) {
			s.send(workload.Read, "a", 12).End = later
			s.send(workload.Read, "a", 12)
			s.commit("b")
		}},
		{"response held up by the network", "", func(s *script) {
			s.send(workload.Read, "a", 12).End = later
			s.commit("a")
			s.commit("b")
		}},

		{"refused write appears", "safety: transactions on b that were refused", func(s *script) { s.commit("a").Outcome = workload.Refused }},
		{"rollback appears", "rolled back", func(s *script) { s.commit("a").Kind = workload.Rollback }},
		{"large is partial", "safety: partial", func(s *script) { s.commit("a").Kind = workload.Large }},
		{"table is missing", "safety: partial", func(s *script) { s.commit("a").Kind = workload.DDL }},
		{"sequence repeats", "has twice", func(s *script) {
			for range 2 {
				s.commit("a").Kind = workload.Sequence
				s.Copies[0].Effects[s.head()].Number = 7
			}
		}},
		{"lost update", "safety: list 0 on b breaks", func(s *script) { s.Copies[0].Heads[0] = 11; s.commit("a") }},
		{"failed write applied", "", failedWrite(func(s *script, _ *workload.Op) { s.send(workload.Read, "a", 12) })},
		{"failed write unreported", "list 0 on b breaks", failedWrite(func(s *script, _ *workload.Op) { s.BinlogSuspect = false })},
		{"failed write after the failover", "list 0 on b breaks", func(s *script) {
			s.commit("b")
			failOnFullDisk(s, s.commit("b"))
			s.Copies[0].Heads[0], s.Copies[0].Heads[40] = 13, 13
			s.commit("b")
		}},
		{"other failure applied", "list 0 on b breaks", failedWrite(func(_ *script, w *workload.Op) { w.Error = "EOF" })},
		{"failed write and another broken list", "list 1 on b breaks", failedWrite(func(s *script, _ *workload.Op) { s.Copies[0].Heads[1] = 5 })},
		{"failed write and a dirty read", "was not committed", failedWrite(func(s *script, _ *workload.Op) { s.send(workload.Read, "a", 99) })},
		{"stale standby after a failed write", "", func(s *script) { failAndRollBack(s); standbyRead(s, 5) }},
		{"stale standby after its clone", "older than its stated lag", func(s *script) {
			failAndRollBack(s)
			s.Reclones = []time.Time{at(s.now + 2)}
			standbyRead(s, 5)
		}},
		{"stale standby after a second failed write", "", func(s *script) {
			failAndRollBack(s)
			s.Reclones = []time.Time{at(s.now + 2)}
			failAndRollBack(s)
			standbyRead(s, 5)
		}},
		{"stale standby before it", "older than its stated lag", func(s *script) { standbyRead(s, 5); failAndRollBack(s) }},
		{"stale primary after it", "not linearizable", func(s *script) { failAndRollBack(s); s.send(workload.Read, "a", 11) }},

		{"stale primary", "not linearizable", func(s *script) { s.send(workload.Read, "b", 11) }},
		{"read between two forced failovers", "", func(s *script) { s.readAfterLossOf12(11); s.returnToA() }},
		{"the same, before the lab saw the first", "", func(s *script) {
			s.readAfterLossOf12(11)
			s.Permits[0].Until = s.Ops[12].End.Add(time.Millisecond)
			s.returnToA()
		}},
		{"the same, older than the loss", "not linearizable", func(s *script) { s.readAfterLossOf12(10); s.returnToA() }},
		{"the same, on a host that the first did not promote", "not linearizable", func(s *script) {
			s.readAfterLossOf12(11)
			s.Permits[0].Primary = "c"
			s.returnToA()
		}},
		{"the same, on a host that had the commit", "not linearizable", func(s *script) {
			s.commit("b")
			s.readAfterLossOf12(11)
			s.Permits[0].Until = at(1350)
			s.returnToA()
		}},
		{"the same, on a host whose later commit is kept", "not linearizable", func(s *script) {
			s.readAfterLossOf12(11)
			s.commit("b")
			s.returnToA()
		}},
		{"the same, with that commit before the lab saw the promotion", "not linearizable", func(s *script) {
			s.readAfterLossOf12(11)
			s.Permits[0].Until = s.commit("b").End.Add(time.Millisecond)
			s.returnToA()
		}},
		{"the same, on a host whose unanswered commit is kept", "not linearizable", func(s *script) {
			op := s.commit("b")
			op.Outcome, op.Host, op.Target = workload.Unknown, "", "b"
			s.readAfterLossOf12(11)
			s.returnToA()
		}},
		{"the same, on a host that has shown the commit", "not linearizable", func(s *script) {
			s.readAfterLossOf12(12)
			s.send(workload.Read, "b", 11)
			s.returnToA()
		}},
		{"the same, without a second failover", "not linearizable", func(s *script) { s.readAfterLossOf12(11) }},
		{"the same, on a replica", "", func(s *script) { s.readAfterLossOf12(11); s.readReplica(11); s.returnToA() }},
		{"the same, on an older replica", "stated lag", func(s *script) {
			s.readAfterLossOf12(11)
			s.readReplica(10)
			s.returnToA()
		}},
		{"the same, on a replica, after only one failover", "stated lag", func(s *script) {
			s.readAfterLossOf12(12)
			s.readReplica(11)
			s.commit("b")
		}},
		{"the same, on a replica, before the first", "stated lag", func(s *script) {
			s.readAfterLossOf12(12)
			s.Ops[12].Host = "a"
			s.readReplica(11)
			s.returnToA()
		}},
		{"the same, on a replica, after the second", "stated lag", func(s *script) {
			s.readAfterLossOf12(11)
			s.returnToA()
			s.readReplica(11)
		}},
		{"aborted read", "not committed", func(s *script) { s.send(workload.Rollback, "a", 12); s.send(workload.Read, "a", 13) }},
		{"waiting commit is read and vanishes", "not committed", func(s *script) { unansweredRead(s, 0) }},
		{"the same after a restart", "", func(s *script) { unansweredRead(s, 2000) }},
		{"standby within its lag", "", func(s *script) { standbyRead(s, 10) }},
		{"standby beyond its lag", "stated lag", func(s *script) { standbyRead(s, 9) }},
		{"torn read", "no prefix", func(s *script) { standbyRead(s, 12); s.Ops[12].Seen[1] = 11 }},

		{"standby is behind", "progress: commits that a has yet", func(s *script) { delete(s.Copies[1].Effects, 12) }},
		{"standby has a gap", "safety: commits that a has skipped", func(s *script) { delete(s.Copies[1].Effects, 5) }},
		{"standby differs", "other data", func(s *script) { s.Copies[1].Heads[3] = 1 }},
		{"standby was not rewound", "safety: commits on a that the primary lacks", func(s *script) { onlyOnStandby(s, "a") }},
		{"standby has a waiting commit", "progress: commits on a that may", func(s *script) { onlyOnStandby(s, "b") }},
		{"primary has passed it", "safety: commits on a", func(s *script) { onlyOnStandby(s, "b"); s.commit("b") }},
		{"diverged", "safety: commits on a", func(s *script) { onlyOnStandby(s, ""); delete(s.Copies[1].Effects, 12) }},
		{"damage", "safety: the copy on a is damaged", func(s *script) { s.Copies[1].Damage = "bad page" }},

		{"ready", "", func(s *script) { claim(s, 500, 9000) }},
		{"ready but late", "timing: ready", func(s *script) { claim(s, 2000, 9000) }},
		{"ready but down", "progress: ready", func(s *script) { claim(s, 9500, 9000) }},
	} {
		s := newScript()
		c.play(s)
		if err := Judge(&s.History).Err(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}

func TestSavedHistory(t *testing.T) {
	s, path := newScript(), filepath.Join(t.TempDir(), "history.jsonl")
	s.loseThree(true)
	if err := s.Write(path); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(path); err != nil || !reflect.DeepEqual(got, &s.History) {
		t.Errorf("read %+v, %v; want %+v", got, err, s.History)
	}
	raw, _ := os.ReadFile(path)
	if err := os.Truncate(path, int64(strings.LastIndex(string(raw), `{"id"`))); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); err == nil {
		t.Error("a history without its last transaction was accepted")
	}
}

func TestLostDDLIsTwoCommitsOnMariaDB(t *testing.T) {
	for _, c := range []struct {
		engine    string
		tableKept bool
		want      int
	}{{"postgres", false, 1}, {"mariadb", false, 2}, {"mariadb", true, 1}} {
		s := newScript()
		s.Engine = c.engine
		if op := s.send(workload.DDL, "a", s.head()); c.tableKept {
			s.Copies[0].Effects[op.ID] = &workload.Effect{Table: true}
		}
		if got := Judge(&s.History).Lost; got != c.want {
			t.Errorf("%+v: %d commits are lost", c, got)
		}
	}
}
