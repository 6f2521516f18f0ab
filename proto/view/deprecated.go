// Package view forwards to internal/view.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package view

import (
	"time"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/view/incident"
)

// Choice is [view.Choice].
type Choice = view.Choice

// Database is [view.Database].
type Database = view.Database

// DrillReport is [incident.DrillReport].
type DrillReport = incident.DrillReport

// Drilled is [incident.DrillResult].
type Drilled = incident.DrillResult

// Fact is [view.Fact].
type Fact = view.Fact

// Host is [view.Host].
type Host = view.Host

// Level is [view.Level].
type Level = view.Level

// Rehearsal is [view.Rehearsal].
type Rehearsal = view.Rehearsal

// Remark is [view.Remark].
type Remark = view.Remark

// State is [view.State].
type State = view.State

// View is [view.View].
type View = view.View

// Constants of release 0.2.0.
const (
	Attention = view.Attention
	Fine      = view.Fine
	Outage    = view.Outage
	Problem   = view.Problem
	Split     = view.Split
)

// Aftermath calls [view.LineAfterProcedure].
func Aftermath(p *witnessv1.Pair, o *witnessv1.Outcome) string { return view.LineAfterProcedure(p, o) }

// Age calls [view.Age].
func Age(s *witnessv1.ProcedureState) time.Duration { return view.Age(s) }

// Answer calls [view.Answer].
func Answer(q *witnessv1.Verdict) table.Cell { return view.Answer(q) }

// Arriving calls [view.Arriving].
func Arriving(p *witnessv1.Pair) bool { return view.Arriving(p) }

// Awaited calls [view.Awaited].
func Awaited(p *witnessv1.Pair) bool { return view.Awaited(p) }

// Blocked calls [view.Blocked].
func Blocked(p *witnessv1.Pair) string { return view.Blocked(p) }

// CampaignStep calls [view.CampaignStep].
func CampaignStep(c *witnessv1.Campaign, s *witnessv1.CampaignStep) string {
	return view.CampaignStep(c, s)
}

// CampaignStyle calls [view.CampaignStyle].
func CampaignStyle(c *witnessv1.Campaign) table.Style { return view.CampaignStyle(c) }

// Change calls [view.ChangeKey].
func Change(p *witnessv1.Pair) string { return view.ChangeKey(p) }

// DatabasesOf calls [view.DatabasesOf].
func DatabasesOf(p *witnessv1.Pair, c Choice) []Database { return view.DatabasesOf(p, c) }

// Date calls [view.SetAsOf].
func Date(pairs []*witnessv1.Pair, asOf *witnessv1.AsOf) { view.SetAsOf(pairs, asOf) }

// Disks calls [view.Disks].
func Disks(s *witnessv1.GetStatusResponse) []table.Cell { return view.Disks(s) }

// DrillDone calls [view.DrillDone].
func DrillDone(e *witnessv1.Event) bool { return view.DrillDone(e) }

// DrillReportOf calls [view.DrillReportOf].
func DrillReportOf(from time.Time, until time.Time, pairs []*witnessv1.Pair, events []*witnessv1.Event) DrillReport {
	return view.DrillReportOf(from, until, pairs, events)
}

// Duration calls [view.Duration].
func Duration(d time.Duration) string { return view.Duration(d) }

// Elapsed calls [view.Elapsed].
func Elapsed(d time.Duration) string { return view.Elapsed(d) }

// EndsDrill calls [view.EndsDrill].
func EndsDrill(e *witnessv1.Event) bool { return view.EndsDrill(e) }

// EventStyle calls [view.EventStyle].
func EventStyle(kind string) table.Style { return view.EventStyle(kind) }

// FenceWarnings returns a text for each host whose fence depends on its agent. [view.Remarks] now has such warnings.
func FenceWarnings(p *witnessv1.Pair) (texts []string) {
	for _, h := range p.GetHosts() {
		if level := h.GetReport().GetFenceLevel(); h.GetHeard() && (level == "" || level == "engine") {
			texts = append(texts, h.GetHost()+" has no fence without its agent: split brain is possible if that fails")
		}
	}
	return texts
}

// Hosts calls [view.Hosts].
func Hosts(p *witnessv1.Pair) []Fact { return view.Hosts(p) }

// HostsOf calls [view.HostsOf].
func HostsOf(pairs []*witnessv1.Pair, more *witnessv1.ListCampaignsResponse) []*Host {
	return view.HostsOf(pairs, more)
}

// Kind calls [view.Kind].
func Kind(k witnessv1.ProcedureKind) string { return view.Kind(k) }

// Lag calls [view.Lag].
func Lag(p *witnessv1.Pair) string { return view.Lag(p) }

// Line calls [view.Line].
func Line(p *witnessv1.Pair) string { return view.Line(p) }

// Log calls [view.Log].
func Log(s *witnessv1.GetStatusResponse) string { return view.Log(s) }

// Loss calls [view.Loss].
func Loss(p *witnessv1.Pair) string { return view.Loss(p) }

// Mend calls [view.FailoverRemedy].
func Mend(p *witnessv1.Pair) string { return view.FailoverRemedy(p) }

// Mode calls [view.Mode].
func Mode(m witnessv1.Mode) string { return view.Mode(m) }

// Nodes calls [view.Nodes].
func Nodes(s *witnessv1.GetStatusResponse, alone bool) table.Table { return view.Nodes(s, alone) }

// OutcomeText calls [view.OutcomeText].
func OutcomeText(o *witnessv1.Outcome) string { return view.OutcomeText(o) }

// Outside calls [view.Outside].
func Outside(s *witnessv1.GetStatusResponse) bool { return view.Outside(s) }

// ParseMode calls [view.ParseMode].
func ParseMode(text string) (witnessv1.Mode, bool) { return view.ParseMode(text) }

// ParseQuarter calls [view.ParseQuarter].
func ParseQuarter(text string, now time.Time) (from time.Time, until time.Time, err error) {
	return view.ParseQuarter(text, now)
}

// ParseRevision calls [view.ParseRevision].
func ParseRevision(text string) (uint64, error) { return view.ParseRevision(text) }

// ParseWindow calls [view.ParseWindow].
func ParseWindow(text string, degree witnessv1.DrillDegree) (*witnessv1.DrillWindow, error) {
	return view.ParseWindow(text, degree)
}

// Preconditions calls [view.Preconditions].
func Preconditions(q *witnessv1.Verdict) [][]table.Cell { return view.Preconditions(q) }

// ProcedureOf calls [view.ProcedureOf].
func ProcedureOf(s *witnessv1.ProcedureState) *witnessv1.Procedure { return view.ProcedureOf(s) }

// Progress calls [view.Progress].
func Progress(c *witnessv1.Campaign) string { return view.Progress(c) }

// Quorum calls [view.Quorum].
func Quorum(s *witnessv1.GetStatusResponse) table.Cell { return view.Quorum(s) }

// RehearsalOf calls [view.RehearsalOf].
func RehearsalOf(d *witnessv1.ExplainDrillResponse) Rehearsal { return view.RehearsalOf(d) }

// Remarks calls [view.Remarks].
func Remarks(p *witnessv1.Pair) []Remark { return view.Remarks(p) }

// Revision calls [view.Revision].
func Revision(r uint64) string { return view.Revision(r) }

// Right calls [view.Right].
func Right(r witnessv1.Right) string { return view.Right(r) }

// Serves calls [view.Serves].
func Serves(p *witnessv1.Pair) bool { return view.Serves(p) }

// Silent calls [view.UnreachableHosts].
func Silent(hosts []*Host) string { return view.UnreachableHosts(hosts) }

// Since calls [view.Since].
func Since(p *witnessv1.Pair) time.Time { return view.Since(p) }

// StateOf calls [view.StateOf].
func StateOf(p *witnessv1.Pair) State { return view.StateOf(p) }

// Step calls [view.Step].
func Step(s witnessv1.ProcedureStep) string { return view.Step(s) }

// StepLine calls [view.StepLine].
func StepLine(s *witnessv1.ProcedureState) string { return view.StepLine(s) }

// Steps calls [view.Steps].
func Steps(c *witnessv1.Campaign) table.Table { return view.Steps(c) }

// ToMend calls [view.NodeWarnings].
func ToMend(s *witnessv1.GetStatusResponse) []table.Cell { return view.NodeWarnings(s) }

// Toll calls [view.Impact].
func Toll(p *witnessv1.Pair) string { return view.Impact(p) }

// Unserved calls [view.Unserved].
func Unserved(p *witnessv1.Prediction) bool { return view.Unserved(p) }

// Versions calls [view.Versions].
func Versions(s *witnessv1.GetStatusResponse) table.Cell { return view.Versions(s) }

// Window calls [view.Window].
func Window(w *witnessv1.DrillWindow) string { return view.Window(w) }

// WithoutRemedies returns text unchanged: the text of a warning no longer contains its remedy.
func WithoutRemedies(text string) string { return text }

// Writer calls [view.Writer].
func Writer(p *witnessv1.Pair) table.Cell { return view.Writer(p) }
