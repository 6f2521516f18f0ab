package view

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// List shows pairs, problems first, followed by their counts by state.
func (v View) List(pairs []*witnessv1.Pair, asOf *witnessv1.AsOf) string {
	return v.ListOf(pairs, asOf, 0)
}

// Date copies a list response's AsOf to the pairs that have none.
func Date(pairs []*witnessv1.Pair, asOf *witnessv1.AsOf) {
	for _, p := range pairs {
		if p.GetAsOf() == nil {
			p.AsOf = asOf
		}
	}
}

// ListOf is List cut to a number of lines; 0 is no limit.
func (v View) ListOf(pairs []*witnessv1.Pair, asOf *witnessv1.AsOf, height int) string {
	Date(pairs, asOf)
	shown := sorted(pairs)
	head, tail := v.header(asOf)+"\n", table.Wrap(v.summary(pairs), v.Screen.Width, "")+"\n"
	oneLine := height > 0
	text := head + v.rows(shown, oneLine) + tail
	if over := strings.Count(text, "\n") - height; height > 0 && over > 0 && len(shown) > 1 {
		fit := max(1, len(shown)-over-1)
		text = head + v.rows(shown[:fit], oneLine) +
			v.Screen.Paint(fmt.Sprintf("and %d more", len(shown)-fit), table.Faint) + "\n" + tail
	}
	return text
}

// noteWidth truncates notes in a list; pair show prints them in full.
const noteWidth = 200

// rows renders the pair table. A note that does not fit goes below its row, unless oneLine is set.
func (v View) rows(pairs []*witnessv1.Pair, oneLine bool) string {
	if len(pairs) == 0 {
		return ""
	}
	t := table.Table{Columns: []table.Column{
		{}, {Title: "NAME", Min: 12, Good: whole}, {Title: "STATE"}, {Title: "PRIMARY", Min: 8, Good: whole},
		{Title: "MIRROR", Min: 8, Good: whole}, {Title: "EPOCH", Right: true, Drop: 2}, {Title: "LEASE", Drop: 3},
		{Title: "MODE", Drop: 4}, {Title: "LAG", Right: true}, {Title: "AGE", Right: true, Drop: 1},
		{Title: "NOTE", Min: 16, Good: 30},
	}}
	for _, p := range sorted(pairs) {
		s := StateOf(p)
		s.Note = table.Cut(s.Note, noteWidth)
		t.Rows = append(t.Rows, []table.Cell{
			{Text: mark(p, s), Style: s.Style()}, {Text: p.GetName()}, {Text: s.Word, Style: s.Style()},
			v.hostCell(p, p.GetPrimary()), v.hostCell(p, p.GetMirror()),
			{Text: strconv.FormatUint(p.GetEpoch(), 10)}, {Text: leaseRequirement(p.GetRight())},
			{Text: Mode(p.GetMode())}, {Text: Lag(p)}, {Text: oldest(p)}, {Text: s.Note},
		})
	}
	if !oneLine {
		t = t.Beside(v.Screen)
	}
	return t.Render(v.Screen)
}

// whole keeps names untruncated where possible, because they may differ only at the end.
const whole = 63

// sorted returns a copy of pairs, worst first and then by name.
func sorted(pairs []*witnessv1.Pair) []*witnessv1.Pair {
	pairs = slices.Clone(pairs)
	slices.SortStableFunc(pairs, func(a, b *witnessv1.Pair) int {
		return cmp.Or(cmp.Compare(Rank(a), Rank(b)), cmp.Compare(a.GetName(), b.GetName()))
	})
	return pairs
}

// Rank orders pairs, the lowest first: by level, and within a level those with a critical warning first.
func Rank(p *witnessv1.Pair) int {
	n := 2 * int(StateOf(p).Level)
	if Critical(p) == "" {
		n++
	}
	return n
}

// mark returns "!" for a problem and "?" for stale data.
func mark(p *witnessv1.Pair, s State) string {
	switch {
	case p.GetAsOf().GetStale():
		return "?"
	case s.Level <= Problem:
		return "!"
	default:
		return ""
	}
}

// hostCell names a host, with "!" if it is unreachable.
func (v View) hostCell(p *witnessv1.Pair, name string) table.Cell {
	if p.GetAsOf().GetStale() || host(p, name).GetFresh() {
		return table.Cell{Text: name}
	}
	return table.Cell{Text: name, Mark: " !", Style: table.Bad}
}

// oldest formats the age of the older of the two hosts' reports.
func oldest(p *witnessv1.Pair) string {
	if len(p.GetHosts()) == 0 {
		return "-"
	}
	var age time.Duration
	for _, h := range p.GetHosts() {
		if !h.GetHeard() {
			return "never"
		}
		age = max(age, h.GetAge().AsDuration())
	}
	return Duration(age)
}

// summary counts the pairs in each state, worst first.
func (v View) summary(pairs []*witnessv1.Pair) string {
	if len(pairs) == 0 {
		return cmp.Or(v.NoPairs, "no pairs; create one with: witnessctl pair create")
	}
	count := map[string]int{}
	level := map[string]Level{}
	var words []string
	for _, p := range pairs {
		s := StateOf(p)
		if count[s.Word] == 0 {
			words = append(words, s.Word)
			level[s.Word] = s.Level
		}
		level[s.Word] = min(level[s.Word], s.Level)
		count[s.Word]++
	}
	slices.SortFunc(words, func(a, b string) int {
		return cmp.Or(cmp.Compare(level[a], level[b]), cmp.Compare(count[b], count[a]), cmp.Compare(a, b))
	})
	for i, w := range words {
		words[i] = fmt.Sprintf("%d %s", count[w], w)
	}
	return counted(len(pairs)) + ": " + strings.Join(words, ", ")
}

func counted(pairs int) string {
	if pairs == 1 {
		return "1 pair"
	}
	return fmt.Sprintf("%d pairs", pairs)
}

// Line describes a pair in one line, for logs.
func Line(p *witnessv1.Pair) string {
	s := StateOf(p)
	text := fmt.Sprintf("%s: %s, primary %s, mirror %s, epoch %d, lease %s, mode %s", p.GetName(), s.Word,
		p.GetPrimary(), p.GetMirror(), p.GetEpoch(), leaseRequirement(p.GetRight()), Mode(p.GetMode()))
	if s.Note != "" {
		text += ": " + s.Note
	}
	return table.Clean(text)
}

// Aftermath is like Line, but does not present the transient state just after a change of primary as a problem.
// The new mirror reports errors until it has attached, and no action is needed.
func Aftermath(p *witnessv1.Pair, o *witnessv1.Outcome) string {
	switch {
	case resuming(p, o):
		return table.Clean(fmt.Sprintf("%s: %s stays primary and is about to accept writes again, in epoch %d; see: "+
			"witnessctl pair watch %s",
			p.GetName(), p.GetPrimary(), p.GetEpoch(), p.GetName()))
	case !attaching(p, o):
		return Line(p)
	}
	return table.Clean(fmt.Sprintf("%s: primary %s accepts writes, epoch %d; the new mirror %s is being attached, "+
		"and the pair arms automatically in a few seconds", p.GetName(), p.GetPrimary(), p.GetEpoch(), p.GetMirror()))
}

// settling is how long a new mirror or pair may take before its state is shown as a problem.
const settling = 10 * time.Second

// resuming reports whether a primary that stepped down for a failed procedure has just been re-promoted.
func resuming(p *witnessv1.Pair, o *witnessv1.Outcome) bool {
	primary := host(p, p.GetPrimary())
	return !o.GetDone() && p.GetProcedure() == nil && p.GetEpoch() > o.GetProcedure().GetEpoch() &&
		o.GetProcedure().GetTarget() != p.GetPrimary() && recent(p.GetEpochChanged(), p.GetAsOf()) &&
		primary.GetFresh() && !primary.GetReport().GetServing() && primary.GetReport().GetComplaint() == ""
}

// attaching reports whether a pair is only waiting for its new mirror after a change of primary.
func attaching(p *witnessv1.Pair, o *witnessv1.Outcome) bool {
	switch o.GetProcedure().GetKind() {
	case witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER, witnessv1.ProcedureKind_PROCEDURE_KIND_FAILOVER,
		witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED:
	default:
		return false
	}
	// A slow promotion ends long after the epoch has changed.
	young := recent(p.GetEpochChanged(), p.GetAsOf()) || recent(o.GetEnded(), p.GetAsOf())
	if !o.GetDone() || !young || o.GetProcedure().GetTarget() != p.GetPrimary() ||
		p.GetStage() != witnessv1.Stage_STAGE_READY || p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC ||
		p.GetProcedure() != nil || p.GetFailoverReady() || !host(p, p.GetMirror()).GetFresh() {
		return false
	}
	_, bad := serving(p)
	return !bad
}

// recent reports whether t is within settleTimeout of a response, by the responding node's clock.
func recent(t *timestamppb.Timestamp, now *witnessv1.AsOf) bool {
	return t != nil && now.GetAt() != nil && now.GetAt().AsTime().Sub(t.AsTime()) < settling
}

// Change returns a string that changes when a pair's line should be printed again. It covers rejoin steps but not
// the note, whose ages and lag change constantly.
func Change(p *witnessv1.Pair) string {
	return fmt.Sprint(StateOf(p).Word, p.GetPrimary(), p.GetMirror(), p.GetEpoch(), p.GetRight(), p.GetMode(),
		p.GetProcedure().GetStep(), stride(host(p, p.GetMirror()).GetReport().GetEngine().GetStep()))
}

// stride reduces a step such as "clone 45 % (1.2 of 2.6 GB, ...)" to its name and progress in tenths.
func stride(step string) string {
	name, rest, _ := strings.Cut(step, " ")
	percent, _, found := strings.Cut(rest, " %")
	if n, err := strconv.Atoi(percent); err == nil && found {
		return fmt.Sprintf("%s %d", name, n/10)
	}
	return name
}

// Stamp formats the time of a response, by the responding node's clock.
func (v View) Stamp(a *witnessv1.AsOf) string { return v.time(a.GetAt()) }
