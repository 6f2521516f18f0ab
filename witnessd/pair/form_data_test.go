package pair

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

func TestMeasureFirstGap(t *testing.T) {
	holding := func(exact bool, ends ...[2]uint64) Engine {
		e := Engine{Stopped: true, History: &lineage.History{Exact: exact}}
		for _, end := range ends {
			e.Timeline, e.Position = end[0], end[1]
			e.History.Ends = append(e.History.Ends, lineage.Point{Branch: end[0], Offset: end[1]})
		}
		return e
	}
	type at = [2]uint64
	running := holding(false, at{9, 20})
	running.Stopped, running.Commits = false, "alone"
	otherDomain := holding(true, at{9, 10})
	otherDomain.History.Extra = 50
	newer, older, unknown := lineage.HasAll, lineage.LacksSome, lineage.Unknown
	for name, test := range map[string]struct {
		primary, mirror Engine
		want            lineage.Relation
	}{
		"equal":                     {holding(true, at{9, 20}), holding(true, at{9, 20}), newer},
		"mirror has more":           {holding(true, at{9, 10}), holding(true, at{9, 20}), older},
		"crashed primary":           {holding(false, at{9, 10}), holding(true, at{9, 20}), unknown},
		"crashed mirror":            {holding(true, at{9, 20}), holding(false, at{9, 10}), unknown},
		"beside a running primary":  {running, holding(false, at{9, 10}), newer},
		"mirror drew a lower ID":    {holding(true, at{9, 10}), holding(true, at{9, 10}, at{3, 20}), older},
		"primary drew a lower ID":   {holding(true, at{9, 10}, at{3, 20}), holding(true, at{9, 11}), newer},
		"both were promoted":        {holding(true, at{1, 5}, at{3, 20}), holding(true, at{1, 5}, at{2, 10}), unknown},
		"checkpoint of an old host": {Engine{Timeline: 9, Position: 10, Stopped: true}, running, unknown},
		"mirror runs unmanaged":     {holding(true, at{9, 10}), Engine{Timeline: 3, Position: 20, Commits: "alone"}, older},

		"more in another domain": {otherDomain, holding(true, at{9, 20}), older},
		"each has more of one":   {holding(true, at{9, 20}), otherDomain, older},
		"mirror reused its ID":   {holding(true, at{2, 10}, at{1, 20}), holding(true, at{1, 20}, at{2, 30}), older},
		"and the two diverged":   {holding(true, at{2, 10}, at{1, 21}), holding(true, at{1, 20}, at{2, 30}), unknown},
		"primary reused its ID":  {holding(true, at{1, 20}, at{2, 30}), holding(true, at{2, 10}, at{1, 20}), newer},
		"stale copy promoted":    {holding(true, at{9, 5}, at{10, 6}), running, unknown},
		"old primary restarted":  {holding(true, at{9, 19}, at{10, 30}), running, newer},
		"old primary had a tail": {holding(true, at{9, 5}, at{10, 6}), Engine{Timeline: 9, Position: 20}, newer},
		"mirror lacks a history": {holding(true, at{9, 10}), Engine{Timeline: 3, Position: 20, Stopped: true}, older},
		"primary lacks one":      {Engine{Timeline: 9, Position: 10}, holding(true, at{9, 10}, at{3, 20}), older},
		"neither has one":        {Engine{Timeline: 9e8, Position: 10}, Engine{Timeline: 3e8, Position: 20}, older},
		"base backup":            {holding(true, at{9, 20}), Engine{Timeline: 9, Position: 10, Stopped: true}, newer},
		"old copy, higher ID":    {holding(true, at{9, 10}, at{3, 20}), Engine{Timeline: 9, Position: 10}, newer},

		"former primary is stopped":     {holding(true, at{9, 10}), Engine{Stopped: true}, unknown},
		"former primary has no binlog":  {holding(true, at{9, 10}), Engine{Timeline: 1, Commits: "alone"}, unknown},
		"and the former mirror runs":    {running, Engine{Timeline: 1, Commits: "alone"}, unknown},
		"stopped copy of a running one": {running, Engine{Stopped: true}, newer},
		"primary's binlog is unread":    {Engine{Stopped: true}, running, unknown},
		"and the mirror has none":       {Engine{Stopped: true}, Engine{Timeline: 1, Commits: "alone"}, unknown},
		"neither had a binlog":          {Engine{Stopped: true}, Engine{Stopped: true}, newer},
	} {
		if got := compareFirstCopies(&test.primary, &test.mirror); got != test.want {
			t.Errorf("%s: %+v, want %+v", name, got, test.want)
		}
	}
}

func TestStoppedPrimaryIsToldToStartUnlessMirrorWrites(t *testing.T) {
	// After a crash, the position is that of the last health check.
	for _, primary := range []Engine{{Stopped: true}, {Stopped: true, Timeline: 1, Position: 19}} {
		for commits, want := range map[string]bool{"": true, "alone": false, "held": false} {
			q := newChecklist(QuestionFailover, "")
			q.checkPrimaryIsNewer(&Record{Primary: "a", Mirror: "b"}, &primary,
				&Engine{Timeline: 1, Position: 20, Commits: commits})
			if bad := q.verdict.Refusal(); bad == nil || strings.Contains(bad.Detail, "so start it first") != want {
				t.Errorf("%+v, and the mirror's commits are %q: refusal %v", primary, commits, bad)
			}
		}
	}
}
