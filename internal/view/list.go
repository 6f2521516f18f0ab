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

// SetAsOf copies a list response's AsOf to the pairs that have none.
func SetAsOf(pairs []*witnessv1.Pair, asOf *witnessv1.AsOf) {
	for _, p := range pairs {
		if p.GetAsOf() == nil {
			p.AsOf = asOf
		}
	}
}

// ListOf is List cut to a number of lines; 0 is no limit.
func (v View) ListOf(pairs []*witnessv1.Pair, asOf *witnessv1.AsOf, height int) string {
	SetAsOf(pairs, asOf)
	shown := sortByRank(pairs)
	head := v.renderHeader(asOf) + "\n"
	tail := table.Wrap(v.countByState(pairs), v.Screen.Width, "") + "\n"
	oneLine := height > 0
	text := head + v.renderRows(shown, oneLine) + tail
	if over := strings.Count(text, "\n") - height; height > 0 && over > 0 && len(shown) > 1 {
		fit := max(1, len(shown)-over-1)
		text = head + v.renderRows(shown[:fit], oneLine) +
			v.Screen.Paint(fmt.Sprintf("and %d more", len(shown)-fit), table.Faint) + "\n" + tail
	}
	return text
}

// noteWidth truncates notes in a list; pair show prints them in full.
const noteWidth = 200

// renderRows renders the pair table. A note that does not fit goes below its row, unless oneLine is set.
func (v View) renderRows(pairs []*witnessv1.Pair, oneLine bool) string {
	if len(pairs) == 0 {
		return ""
	}
	t := table.Table{Columns: []table.Column{
		{}, {Title: "NAME", Min: 12, Good: maxNameWidth}, {Title: "STATE"}, {Title: "PRIMARY", Min: 8, Good: maxNameWidth},
		{Title: "MIRROR", Min: 8, Good: maxNameWidth}, {Title: "EPOCH", Right: true, Drop: 2}, {Title: "LEASE", Drop: 3},
		{Title: "MODE", Drop: 4}, {Title: "LAG", Right: true}, {Title: "AGE", Right: true, Drop: 1},
		{Title: "NOTE", Min: 16, Good: 30},
	}}
	pairs = sortByRank(pairs)
	for _, p := range pairs {
		s := listedState(p)
		s.Note = table.Cut(s.Note, noteWidth)
		mark := attentionMark(p.GetAsOf(), s)
		if hasLostSpan(p) {
			mark = cmp.Or(mark, "!")
		}
		t.Rows = append(t.Rows, []table.Cell{
			{Text: mark, Style: s.Style()}, {Text: p.GetName()}, {Text: s.Word, Style: s.Style()},
			v.hostCell(p, p.GetPrimary()), v.hostCell(p, p.GetMirror()),
			{Text: strconv.FormatUint(p.GetEpoch(), 10)}, {Text: leaseRequirement(p.GetRight())},
			{Text: Mode(p.GetMode())}, {Text: Lag(p)}, {Text: oldestReportAge(p)}, {Text: s.Note},
		})
	}
	if slices.ContainsFunc(pairs, func(p *witnessv1.Pair) bool { return len(p.GetReplicas()) > 0 }) {
		const afterMirror = 5
		t.Columns = slices.Insert(t.Columns, afterMirror, table.Column{Title: "REPLICAS", Right: true, Drop: 1})
		for i, p := range pairs {
			t.Rows[i] = slices.Insert(t.Rows[i], afterMirror, replicaCount(p))
		}
	}
	if !oneLine {
		t = t.Beside(v.Screen)
	}
	return t.Render(v.Screen)
}

// listedState is StateOf, except that a stale record's state, which may be long past, is only a note.
func listedState(p *witnessv1.Pair) State {
	s := StateOf(p)
	if p.GetAsOf().GetStale() {
		s.Word, s.Note = "unknown", joinClauses("last recorded: "+s.Word, s.Note)
	}
	return s
}

// maxNameWidth keeps names untruncated where possible, because they may differ only at the end.
const maxNameWidth = 63

// sortByRank returns a copy of pairs, worst first and then by name.
func sortByRank(pairs []*witnessv1.Pair) []*witnessv1.Pair {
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

// attentionMark returns "!" for a problem and "?" for stale data.
func attentionMark(asOf *witnessv1.AsOf, s State) string {
	switch {
	case asOf.GetStale():
		return "?"
	case s.Level <= Problem:
		return "!"
	default:
		return ""
	}
}

// hostCell names a host, with "!" if it is unreachable.
func (v View) hostCell(p *witnessv1.Pair, name string) table.Cell {
	if p.GetAsOf().GetStale() || findHost(p, name).GetFresh() {
		return table.Cell{Text: name}
	}
	return table.Cell{Text: name, Mark: " !", Style: table.Bad}
}

// oldestReportAge formats the age of the older of the two hosts' reports.
func oldestReportAge(p *witnessv1.Pair) string {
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

// countByState counts the pairs in each state, worst first.
func (v View) countByState(pairs []*witnessv1.Pair) string {
	if len(pairs) == 0 {
		return cmp.Or(v.NoPairs, "no pairs; create one with: witnessctl pair create")
	}
	states := make([]State, len(pairs))
	for i, p := range pairs {
		states[i] = listedState(p)
	}
	return countOf(len(pairs), "pair") + ": " + countStates(states)
}

func countStates(states []State) string {
	count := map[string]int{}
	level := map[string]Level{}
	var words []string
	for _, s := range states {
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
	return strings.Join(words, ", ")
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

// LineAfterProcedure is like Line, but does not present the transient state just after a change of primary as a
// problem. The new mirror reports errors until it has attached, and no action is needed.
func LineAfterProcedure(p *witnessv1.Pair, o *witnessv1.Outcome) string {
	switch {
	case isResuming(p, o):
		return table.Clean(fmt.Sprintf("%s: %s stays primary and is about to accept writes again, in epoch %d; see: "+
			"witnessctl pair watch %s",
			p.GetName(), p.GetPrimary(), p.GetEpoch(), p.GetName()))
	case !isAttaching(p, o), findSickness(findHost(p, p.GetMirror())) != nil:
		return Line(p)
	}
	return table.Clean(fmt.Sprintf("%s: primary %s accepts writes, epoch %d; the new mirror %s is being attached, "+
		"and the pair arms automatically in a few seconds", p.GetName(), p.GetPrimary(), p.GetEpoch(), p.GetMirror()))
}

// settleTimeout is how long a new mirror or pair may take before its state is shown as a problem.
const settleTimeout = 10 * time.Second

// isResuming reports whether a primary that stepped down for a failed procedure has just been re-promoted.
func isResuming(p *witnessv1.Pair, o *witnessv1.Outcome) bool {
	primary := findHost(p, p.GetPrimary())
	return !o.GetDone() && foregroundProcedure(p) == nil && p.GetEpoch() > o.GetProcedure().GetEpoch() &&
		o.GetProcedure().GetTarget() != p.GetPrimary() && isRecent(p.GetEpochChanged(), p.GetAsOf()) &&
		primary.GetFresh() && !primary.GetReport().GetServing() && primary.GetReport().GetComplaint() == ""
}

// isAttaching reports whether a pair is only waiting for its new mirror after a change of roles.
func isAttaching(p *witnessv1.Pair, o *witnessv1.Outcome) bool {
	target := p.GetPrimary()
	switch o.GetProcedure().GetKind() {
	case witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER, witnessv1.ProcedureKind_PROCEDURE_KIND_FAILOVER,
		witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED, witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED_REPLICA,
		witnessv1.ProcedureKind_PROCEDURE_KIND_SITE_FAILOVER:
	case witnessv1.ProcedureKind_PROCEDURE_KIND_EXCHANGE:
		target = p.GetMirror()
	default:
		return false
	}
	// A slow promotion ends long after the epoch has changed.
	young := isRecent(p.GetEpochChanged(), p.GetAsOf()) || isRecent(o.GetEnded(), p.GetAsOf())
	if !o.GetDone() || !young || o.GetProcedure().GetTarget() != target ||
		p.GetStage() != witnessv1.Stage_STAGE_READY || p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC ||
		foregroundProcedure(p) != nil || failsOver(p) || !findHost(p, p.GetMirror()).GetFresh() {
		return false
	}
	_, bad := outageState(p)
	return !bad
}

// isRecent reports whether t is within settleTimeout of a response, by the responding node's clock.
func isRecent(t *timestamppb.Timestamp, now *witnessv1.AsOf) bool {
	return t != nil && now.GetAt() != nil && now.GetAt().AsTime().Sub(t.AsTime()) < settleTimeout
}

// ChangeKey returns a string that changes when a pair's line should be printed again. It covers rejoin steps but not
// the note, whose ages and lag change constantly.
func ChangeKey(p *witnessv1.Pair) string {
	return fmt.Sprint(StateOf(p).Word, p.GetPrimary(), p.GetMirror(), p.GetEpoch(), p.GetRight(), p.GetMode(),
		p.GetProcedure().GetStep(), progressKey(findHost(p, p.GetMirror()).GetReport().GetEngine().GetStep()),
		replicaChangeKey(p))
}

// Stamp formats the time of a response, by the responding node's clock.
func (v View) Stamp(a *witnessv1.AsOf) string { return v.formatTime(a.GetAt()) }

// progressKey reduces a step such as "clone 45 % (1.2 of 2.6 GB, ...)" to its name and progress in tenths. Agents
// report their progress only in this form.
func progressKey(step string) string {
	name, rest, _ := strings.Cut(step, " ")
	percent, _, found := strings.Cut(rest, " %")
	if n, err := strconv.Atoi(percent); err == nil && found {
		return fmt.Sprintf("%s %d", name, n/10)
	}
	return name
}
