package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// timeline builds an observation from a compact notation: "a100" is a commit that a acknowledged 100 ms after the
// beginning, sent just before; "a100<50" was sent at 50 ms.
type timeline struct {
	acks     string
	facts    string // "PROMOTED:b EXPOSED:b"
	repaired int    // ms; 0: 5000
}

var start = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func atMillis(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }

func (s timeline) toObservation(t *testing.T) observation {
	t.Helper()
	repaired := s.repaired
	if repaired == 0 {
		repaired = 5000
	}
	out := observation{primary: "a", began: start, repaired: atMillis(repaired), until: atMillis(10000)}
	for word := range strings.FieldsSeq(s.acks) {
		when, asked, known := strings.Cut(word[1:], "<")
		ms := parseNumber(t, when)
		sent := ms - 1
		if known {
			sent = parseNumber(t, asked)
		}
		out.acks = append(out.acks, ack{host: word[:1], sent: atMillis(sent), at: atMillis(ms), outside: true, user: true})
	}
	for word := range strings.FieldsSeq(s.facts) {
		kind, host, _ := strings.Cut(word, ":")
		out.facts = append(out.facts, event{kind: kind, host: host})
	}
	return out
}

func parseNumber(t *testing.T, text string) int {
	t.Helper()
	n := 0
	for _, c := range text {
		if c < '0' || c > '9' {
			t.Fatalf("%q is not a number", text)
		}
		n = n*10 + int(c-'0')
	}
	return n
}

func TestSplitBrain(t *testing.T) {
	for name, c := range map[string]struct {
		timeline      timeline
		certain, late int
	}{
		"one primary":           {timeline: timeline{acks: "a10 a20 a30"}},
		"failover":              {timeline: timeline{acks: "a10 a20 b3000 b3010", facts: "PROMOTED:b"}},
		"failover and failback": {timeline: timeline{acks: "a10 b3000 a6000", facts: "PROMOTED:b EXPOSED:b PROMOTED:a"}},
		"without promotion":     {timeline: timeline{acks: "a10 b3000 b3010"}, certain: 2},
		"the old primary keeps committing": {
			timeline: timeline{acks: "a10 b3000 a3500 a3510 b3600", facts: "PROMOTED:b"}, certain: 2,
		},
		"the old primary releases a commit late": {
			timeline: timeline{acks: "a10 b3000 a9000<2000 b9010", facts: "PROMOTED:b"}, late: 1,
		},
		"faster than a lease allows": {
			timeline: timeline{acks: "a10 b100 a110", facts: "PROMOTED:b PROMOTED:a"}, certain: 1,
		},
		"promoted without any commit": {
			timeline: timeline{acks: "a10 a6000", facts: "PROMOTED:b PROMOTED:a"},
		},
		"a new epoch on the same host": {timeline: timeline{acks: "a10 a6000", facts: "REINSTATED:a"}},
	} {
		t.Run(name, func(t *testing.T) {
			certain, late := c.timeline.toObservation(t).countSplitBrain()
			if certain != c.certain || late != c.late {
				t.Errorf("certain %d late %d, want %d and %d", certain, late, c.certain, c.late)
			}
		})
	}
}

func TestOutage(t *testing.T) {
	s := timeline{acks: "a10 a20 b3000 b3010 b9990"}.toObservation(t)
	if got, want := longestOutage(s.acks, atMillis(0), atMillis(10000), isOutside), 6980*time.Millisecond; got != want {
		t.Errorf("outage %v, want %v", got, want)
	}
	if got, want := longestOutage(s.acks, atMillis(0), atMillis(4000), isOutside), 2980*time.Millisecond; got != want {
		t.Errorf("outage until 4 s %v, want %v", got, want)
	}
	s.acks[2].outside = false
	if got, want := longestOutage(s.acks, atMillis(0), atMillis(3005), isOutside), 2985*time.Millisecond; got != want {
		t.Errorf("outage without those on a host %v, want %v", got, want)
	}
	if got := longestOutage(nil, atMillis(0), atMillis(7000), isOutside); got != 7*time.Second {
		t.Errorf("outage without any commit %v, want all of the time", got)
	}
}

func TestJudge(t *testing.T) {
	stopping := decision{epoch: stays, right: anyRight, service: stops, stopsWithin: 3 * time.Second}
	lone := decision{epoch: stays, right: leased, servesWithin: time.Second}
	for name, c := range map[string]struct {
		timeline timeline
		decision decision
		wrong    string // a substring; empty: as documented
		outage   int64
	}{
		"takes over": {
			timeline: timeline{acks: "a10 b3000 b6000", facts: "PROMOTED:b EXPOSED:b ARMED:b"}, decision: takesOver(""), outage: 4000,
		},
		"does not take over": {timeline: timeline{acks: "a10 a6000"}, decision: takesOver(""), wrong: "did not take over", outage: 5990},
		"moves and returns": {
			timeline: timeline{acks: "a10 b3000 a6000", facts: "PROMOTED:b PROMOTED:a"},
			decision: takesOver(""), wrong: "changed 2 times", outage: 4000,
		},
		"takes over too late": {
			timeline: timeline{acks: "a10 b12500 b14500", facts: "PROMOTED:b", repaired: 12000},
			decision: takesOver(""), wrong: "from 10s after the fault until", outage: 9990,
		},
		"no failover":          {timeline: timeline{acks: "a10 a2000 a6000"}, decision: lone, outage: 4000},
		"unnecessary failover": {timeline: timeline{acks: "a10 b2000 b6000", facts: "PROMOTED:b"}, decision: lone, wrong: "the mirror took over", outage: 4000},
		"a new epoch":          {timeline: timeline{acks: "a10 a2000 a6000", facts: "REINSTATED:a"}, decision: lone, wrong: "re-promoted", outage: 4000},
		"unexpectedly exposed": {timeline: timeline{acks: "a10 a2000 a6000", facts: "EXPOSED:a"}, decision: lone, wrong: "was exposed", outage: 4000},
		"not exposed":          {timeline: timeline{acks: "a10 a2000 a6000"}, decision: becomesExposed("").withDeadline(time.Second), wrong: "was not exposed", outage: 4000},
		"never again":          {timeline: timeline{acks: "a10 a2000"}, decision: lone, wrong: "after the repair", outage: 8000},
		"stops":                {timeline: timeline{acks: "a10 a2900 a5500"}, decision: stopping, outage: 500},
		"does not stop":        {timeline: timeline{acks: "a10 a3100 a5500"}, decision: stopping, wrong: "1 commits", outage: 500},
		"re-promoted once":     {timeline: timeline{acks: "a10 a2000 a6000", facts: "REINSTATED:a EXPOSED:a"}, decision: decision{epoch: sameHost, right: sole, servesWithin: 9 * time.Second}, outage: 4000},
	} {
		t.Run(name, func(t *testing.T) {
			res := c.timeline.toObservation(t).judge(c.decision)
			if (c.wrong == "") != (len(res.Wrong) == 0) || !strings.Contains(strings.Join(res.Wrong, "; "), c.wrong) {
				t.Errorf("wrong %q, want %q", res.Wrong, c.wrong)
			}
			if res.Outage != c.outage {
				t.Errorf("outage %d ms, want %d", res.Outage, c.outage)
			}
		})
	}
}

func TestVerdict(t *testing.T) {
	good := result{Row: "crash", Outage: 100, Redundancy: 1000}
	for name, c := range map[string]struct {
		change func(*result)
		want   string
	}{
		"good":             {change: func(*result) {}},
		"lost":             {change: func(r *result) { r.Lost = 1 }, want: "lost 1"},
		"twice":            {change: func(r *result) { r.Twice = 2 }, want: "acknowledged by two 2"},
		"never armed":      {change: func(r *result) { r.Redundancy = -1 }, want: "after -1 ms"},
		"armed late":       {change: func(r *result) { r.Redundancy = 30001 }, want: "after 30001 ms"},
		"another decision": {change: func(r *result) { r.Wrong = []string{"the mirror took over"} }, want: "the mirror took over"},
		"another promise":  {change: func(r *result) { r.Broken = []string{"rows are missing"} }, want: "rows are missing"},
		"one long outage":  {change: func(r *result) { r.Outage = 3000 }},
		"one too long":     {change: func(r *result) { r.Outage = 3001 }, want: "3001 ms is above 3s"},
	} {
		t.Run(name, func(t *testing.T) {
			bad := good
			c.change(&bad)
			err := checkResults(results{Runs: []result{good, bad, good}}, 1)
			if (c.want == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("verdict %v, want %q", err, c.want)
			}
		})
	}
	slow := good
	slow.Outage = 801
	if err := checkResults(results{Runs: []result{slow}}, 1); err != nil {
		t.Errorf("a single slow run: %v", err)
	}
	if err := checkResults(results{Runs: []result{good, slow, slow}}, 1); err == nil || !strings.Contains(err.Error(), "801 ms is above 500ms") {
		t.Errorf("verdict %v, want a median above its limit", err)
	}
}

// TestBusy checks that runs under CPU load have their own limits and result names.
func TestBusy(t *testing.T) {
	runs := func(row string, outage, redundancy int64) results {
		r := result{Row: row, Outage: outage, Redundancy: redundancy}
		return results{Runs: []result{r, r, r}}
	}
	for _, c := range []struct {
		row                string
		outage, redundancy int64
		want               string
	}{
		{"host", 3400, 4900, ""},
		{"host", 3400, 5100, "is above 5s"},
		{"host", 3600, 4900, "is above 3.5s"},
		{"host-busy", 3600, 9900, ""},
		{"host-busy", 3600, 10100, "is above 10s"},
		{"host-busy", 4100, 9900, "is above 4s"},
		{"crash-busy", 1100, 9900, ""},
		{"switchover-paused-busy", 1501, 9900, "is above 1.5s"},
	} {
		err := checkResults(runs(c.row, c.outage, c.redundancy), 1)
		if (c.want == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s, %d and %d ms: verdict %v, want %q", c.row, c.outage, c.redundancy, err, c.want)
		}
	}
	for name := range strings.SplitSeq(busyRows, ",") {
		if r, ok := rowNamed(onPostgres, name); !ok || r.busy == 0 {
			t.Errorf("%s has no limit for busy cores", name)
		}
	}
}

// TestRows checks that every row has a unique name, an expected behavior and a fault.
func TestRows(t *testing.T) {
	for _, engine := range []string{onPostgres, onMariaDB} {
		testRows(t, engine)
	}
	for _, s := range demoScenes(0) {
		if _, ok := rowNamed(onPostgres, s.row); !ok {
			t.Errorf("the demonstration shows %s, which is not a row", s.row)
		}
	}
	for flag := range notOnMariaDB {
		if _, ok := rowNamed(onMariaDB, flag); !ok {
			t.Errorf("%s, which is left out on MariaDB, is not a row", flag)
		}
	}
}

func testRows(t *testing.T, engine string) {
	known := map[string]bool{}
	for _, r := range renderedRows(engine) {
		if known[r.flag] {
			t.Errorf("two rows are called %s", r.flag)
		}
		known[r.flag] = true
		if r.name == "" || r.decision.text == "" {
			t.Errorf("row %s lacks a description or an expected decision", r.flag)
		}
	}
	for _, r := range allRows(engine) {
		if (r.fault == nil) == (r.inject == nil) {
			t.Errorf("row %s needs a fault or an injection, and not both", r.flag)
		}
		if r.inject != nil && r.touches != nil {
			t.Errorf("row %s cannot be one of the random faults: it has its own injection", r.flag)
		}
		if r.decision.service == serves && r.decision.servesWithin == 0 {
			t.Errorf("row %s has no deadline for writes to resume", r.flag)
		}
	}
	for name := range strings.SplitSeq(shortRows(engine)+","+busyRows, ",") {
		if r, ok := rowNamed(engine, name); !ok || r.unfit != "" {
			t.Errorf("a set for %s names %s, which is not one of its rows", engine, name)
		}
	}
}

// TestSchedule checks that the seed determines the schedule and that concurrent faults touch different components.
func TestSchedule(t *testing.T) {
	from := fitForRandom(onPostgres, lab{})
	one, two := scheduleFaults(7, 200, from), scheduleFaults(7, 200, from)
	several := 0
	for i := range one {
		if describeFaults(one[i]) != describeFaults(two[i]) {
			t.Fatalf("draw %d: %s and %s with the same seed", i, describeFaults(one[i]), describeFaults(two[i]))
		}
		var touched []component
		for _, c := range one[i] {
			for _, p := range c.row.touches {
				if slices.Contains(touched, p) {
					t.Errorf("draw %d touches one component twice: %s", i, describeFaults(one[i]))
				}
				touched = append(touched, p)
			}
			if c.lasts <= 0 {
				t.Errorf("draw %d: a fault of no length: %s", i, describeFaults(one[i]))
			}
		}
		if len(one[i]) > 1 {
			several++
		}
	}
	if several < 20 {
		t.Errorf("%d of 200 draws are of several faults: too few", several)
	}
	if describeFaults(one[0])+describeFaults(one[1]) == describeFaults(scheduleFaults(8, 2, from)[0])+describeFaults(scheduleFaults(8, 2, from)[1]) {
		t.Error("another seed gives the same faults")
	}
}
