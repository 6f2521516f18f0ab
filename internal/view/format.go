// Package view formats API responses for witnessctl and the web console, so that both use the same terms. It
// keeps the witness's record apart from the hosts' reports, and marks stale data. Output depends only on the
// messages: the package makes no calls and reads no clock.
package view

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// View holds the display settings.
type View struct {
	Screen table.Screen
	Zone   *time.Location
	// NoPairs replaces the default text of an empty pair list.
	NoPairs string
	// Verbose makes Explain show every check, and not only the failed ones.
	Verbose bool
	// Accepted makes Explain show the failed checks that these flags waive as accepted.
	Accepted []string
	// WitnessStatus lets the diagnosis of a pair name the nodes that are down. It may be nil.
	WitnessStatus *witnessv1.GetStatusResponse
}

// Right returns the API's name of a right: leased or sole.
func Right(r witnessv1.Right) string { return enumWord(r.String(), "RIGHT_") }

// leaseRequirement describes a right by whether the primary needs a write lease.
func leaseRequirement(r witnessv1.Right) string {
	switch r {
	case witnessv1.Right_RIGHT_LEASED:
		return "needed"
	case witnessv1.Right_RIGHT_SOLE:
		return "none"
	default:
		return Right(r)
	}
}

// Mode names a mode. Manual is what "pair pause" sets, and has the name of that state.
func Mode(m witnessv1.Mode) string {
	if m == witnessv1.Mode_MODE_MANUAL {
		return "paused"
	}
	return enumWord(m.String(), "MODE_")
}

// Step names a step of a procedure.
func Step(s witnessv1.ProcedureStep) string { return enumWord(s.String(), "PROCEDURE_STEP_") }

// stepName is Step in the words of the manual.
func stepName(s witnessv1.ProcedureStep) string {
	if s == witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE {
		return "demote"
	}
	return Step(s)
}

// Kind names a kind of procedure.
func Kind(k witnessv1.ProcedureKind) string {
	switch k {
	case witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED:
		return "forced failover"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_REINSTATE:
		return "reinstatement"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_REMOVE:
		return "removal"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_EXCHANGE:
		return "mirror exchange"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED_REPLICA:
		return "forced promotion"
	default:
		return enumWord(k.String(), "PROCEDURE_KIND_")
	}
}

// procedureTitle names a procedure with its target, if it has one.
func procedureTitle(q *witnessv1.Procedure) string {
	switch q.GetKind() {
	case witnessv1.ProcedureKind_PROCEDURE_KIND_UNSPECIFIED:
		return "procedure"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_REMOVE, witnessv1.ProcedureKind_PROCEDURE_KIND_UPGRADE:
		return Kind(q.GetKind())
	case witnessv1.ProcedureKind_PROCEDURE_KIND_REINSTATE, witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED_REPLICA,
		witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE:
		return Kind(q.GetKind()) + " of " + q.GetTarget()
	default:
		return Kind(q.GetKind()) + " to " + q.GetTarget()
	}
}

// enumWord converts an enum name to lower-case words. A value that is newer than this program stays a number.
func enumWord(name, prefix string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, prefix), "_", " "))
}

// generationShift divides a revision: above it the witness's generation, below it the counter.
const generationShift = 40

// Revision prints generation.counter after a restore of the witness, and the counter alone before the first.
func Revision(r uint64) string {
	counter := r & (1<<generationShift - 1)
	if g := r >> generationShift; g > 0 {
		return fmt.Sprintf("%d.%d", g, counter)
	}
	return strconv.FormatUint(counter, 10)
}

// ParseRevision reads what Revision prints, and the plain number that JSON carries.
func ParseRevision(text string) (uint64, error) {
	generation, counter, dotted := strings.Cut(text, ".")
	if !dotted {
		generation = "0"
		counter = text
	}
	g, errG := strconv.ParseUint(generation, 10, 64-generationShift)
	c, errC := strconv.ParseUint(counter, 10, 64)
	if errG != nil || errC != nil || (dotted && c >= 1<<generationShift) {
		return 0, fmt.Errorf("%q is not a revision, like 12 or 1.5", text)
	}
	return g<<generationShift | c, nil
}

// joinLimited joins the first names of a list, and counts the rest.
func joinLimited(names []string, many int) string {
	text := strings.Join(names[:min(len(names), many)], ", ")
	if more := len(names) - many; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// joinClauses joins the texts that are not empty with semicolons.
func joinClauses(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(text string) bool { return text == "" }), "; ")
}

// Duration formats a duration compactly, with less precision as it grows.
func Duration(d time.Duration) string {
	switch {
	case d < 0:
		return "-" + Duration(-max(d, -math.MaxInt64)) // MinInt64 cannot be negated
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Round(100*time.Millisecond).Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < time.Hour:
		return strings.TrimSuffix(fmt.Sprintf("%dm%02ds", d/time.Minute, d%time.Minute/time.Second), "00s")
	case d < 48*time.Hour:
		return strings.TrimSuffix(fmt.Sprintf("%dh%02dm", d/time.Hour, d%time.Hour/time.Minute), "00m")
	default:
		return strings.TrimSuffix(fmt.Sprintf("%dd%02dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour), "00h")
	}
}

// formatSetting formats a configured duration without rounding.
func formatSetting(d *durationpb.Duration) string {
	if d == nil {
		return "-"
	}
	return formatExactly(d.AsDuration())
}

func formatExactly(d time.Duration) string {
	if d%time.Minute != 0 || d == 0 || d >= 48*time.Hour {
		return d.String()
	}
	return Duration(d)
}

// formatTime formats a timestamp in the view's zone.
func (v View) formatTime(t *timestamppb.Timestamp) string {
	if t == nil {
		return "-"
	}
	return t.AsTime().In(v.Zone).Format("2006-01-02 15:04:05 MST")
}

// formatTimeAgo formats a timestamp and its age by the responding node's clock, so that local clock skew does not
// matter.
func (v View) formatTimeAgo(t *timestamppb.Timestamp, now *witnessv1.AsOf) string {
	if t == nil {
		return "-"
	}
	if now.GetAt() == nil {
		return v.formatTime(t)
	}
	ago := max(0, now.GetAt().AsTime().Sub(t.AsTime()))
	return fmt.Sprintf("%s (%s ago)", v.formatTime(t), Duration(ago))
}

func primaryEngine(p *witnessv1.Pair) string { return findMember(p, p.GetPrimary()).GetEngine() }

// formatSize is formatDistance for a pair. A MariaDB pair without replicas keeps the released word for its
// transactions.
func formatSize(p *witnessv1.Pair, n uint64) string {
	if primaryEngine(p) == engineMariaDB && len(p.GetReplicas()) == 0 {
		return fmt.Sprintf("%d entries", n)
	}
	return formatDistance(primaryEngine(p), n)
}

// formatDistance formats the distance between two replication positions in an engine's unit.
func formatDistance(engine string, n uint64) string {
	switch {
	case engine == enginePostgres, engine == engineDemo:
		return formatBytes(n)
	case engine != engineMariaDB:
		return fmt.Sprintf("%d entries", n)
	default:
		return countOf(n, "transaction")
	}
}

// countOf returns a number with a noun that has a regular plural, as in "1 pair" and "2 pairs".
func countOf[N int | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func formatBytes(n uint64) string {
	units := []string{"B", "kB", "MB", "GB", "TB"}
	f := float64(n)
	i := 0
	for f >= 1024 && i < len(units)-1 {
		f = f / 1024
		i = i + 1
	}
	if i == 0 {
		return fmt.Sprintf("%d B", n)
	}
	return fmt.Sprintf("%.1f %s", f, units[i])
}

const (
	enginePostgres = "postgres"
	engineMariaDB  = "mariadb"
	engineDemo     = "demo"
)

// formatPosition formats a timeline and replication position in the engine's notation.
func formatPosition(e *witnessv1.EngineState, engine string) string {
	switch {
	case e.GetTimeline() == 0:
		return "-"
	case engine == enginePostgres:
		return fmt.Sprintf("timeline %d, LSN %X/%X", e.GetTimeline(), e.GetPosition()>>32, uint32(e.GetPosition()))
	default:
		return fmt.Sprintf("timeline %d, position %d", e.GetTimeline(), e.GetPosition())
	}
}

// yesNo formats a boolean.
func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// renderHeader names the responding node and the age of its data, so that stale data is recognizable.
func (v View) renderHeader(a *witnessv1.AsOf) string {
	leader := "no leader is known"
	style := table.Faint
	switch {
	case a.GetLeader() == "":
		style = table.Bad
	case a.GetLeader() == a.GetNode():
		leader = "the leader"
	default:
		leader = "leader " + a.GetLeader()
	}
	text := fmt.Sprintf("answered by %s, %s, term %d, as of ", a.GetNode(), leader, a.GetTerm())
	if !a.GetStale() {
		return v.Screen.Paint(table.Wrap(text+"now", v.Screen.Width, ""), style)
	}
	text += Duration(a.GetAge().AsDuration()) + " ago. STALE: this node's stored state, without host reports"
	return v.Screen.Paint(table.Wrap(text, v.Screen.Width, ""), table.Bad)
}

// ParseMode reads a mode's name.
func ParseMode(text string) (witnessv1.Mode, bool) {
	if strings.EqualFold(text, Mode(witnessv1.Mode_MODE_MANUAL)) {
		return witnessv1.Mode_MODE_MANUAL, true
	}
	m, ok := witnessv1.Mode_value["MODE_"+strings.ToUpper(text)]
	return witnessv1.Mode(m), ok && m != 0
}
