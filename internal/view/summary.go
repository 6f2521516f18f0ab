package view

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/clientconfig"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// summaryWarnings is how many warnings the summary prints in full. Critical ones are never omitted.
const summaryWarnings = 3

// Summary renders pair show: the state of a pair on one screen, without protocol details. [View.Show] has those.
func (v View) Summary(p *witnessv1.Pair) string {
	d := Diagnose(p, v.WitnessStatus)
	text := v.renderHeader(p.GetAsOf()) + "\n\n" + v.renderLead(p, d) + v.renderFacts(v.summaryFacts(p, d))
	if d.Level > Outage {
		text += v.renderConnectionString(ConnectionString(p))
	}
	text += "\n" + v.renderCopies(p) + v.renderReplicas(p)
	if warnings := v.renderTopWarnings(p, d.quoted); warnings != "" {
		text += warnings + "\n"
	}
	return text
}

// factList collects labeled rows and skips empty ones.
type factList []Fact

func (l *factList) addCell(name string, c table.Cell) {
	if c.Text != "" {
		*l = append(*l, Fact{name, []table.Cell{c}})
	}
}

func (l *factList) addText(name, text string) { l.addCell(name, table.Cell{Text: text}) }

func (v View) summaryFacts(p *witnessv1.Pair, d Diagnosis) []Fact {
	var rows factList
	rows.addCell("primary", memberStatus(p, p.GetPrimary()))
	rows.addCell("mirror", memberStatus(p, p.GetMirror()))
	rows.addCell("failover", failoverStatus(p))
	rows.addCell("replication", Replication(p))
	rows = append(rows, Safeguards(p)...)
	rows = append(rows, Targets(p)...)
	rows.addText("software", softwareText(p))
	if p.GetEpoch() > 0 {
		rows.addText("epoch", fmt.Sprintf("%d since %s", p.GetEpoch(), v.formatTimeAgo(p.GetEpochChanged(), p.GetAsOf())))
	}
	switch last := p.GetLast(); {
	case p.GetProcedure() != nil, last == nil: // Safeguards has a row for each running operation
	case last.GetDone():
		rows.addText("last done", v.lastProcedureText(last, p.GetAsOf()))
	case last.GetReason() == reasonAborted:
		rows.addText("ended early", v.lastProcedureText(last, p.GetAsOf()))
	default:
		rows.addText("last failed", v.lastProcedureText(last, p.GetAsOf()))
	}
	if n := len(DatabasesOf(p, Choice{})); n > 0 {
		rows.addText("databases", fmt.Sprintf("%d; list them with --databases", n))
	}
	for _, h := range p.GetHosts() {
		rows.addHostNotes(p, h, d.Why)
	}
	for _, h := range p.GetHosts() {
		if c := Delays(p, h); h.GetFresh() && c.Text != "" {
			rows.addCell("worst delays", table.Cell{Text: h.GetHost() + ": " + c.Text, Style: c.Style})
		}
	}
	for _, c := range p.GetReplicas() {
		// A replica's error is in its own row, and its fencing note usually repeats the primary's.
		shown := Complaint(c.GetHost()) + findHost(p, p.GetPrimary()).GetReport().GetFenceNote()
		rows.addHostNotes(p, c.GetHost(), shown)
	}
	if d.Level > Outage {
		rows.addText("connect", connectHint(p))
	}
	return rows
}

// addHostNotes adds a host's problems and virtual IPs, unless they are already part of shown.
func (l *factList) addHostNotes(p *witnessv1.Pair, h *witnessv1.HostState, shown string) {
	add := func(name, prefix string, c table.Cell) {
		if !strings.Contains(shown, c.Text) {
			l.addCell(name, table.Cell{Text: h.GetHost() + ": " + prefix + c.Text, Style: c.Style})
		}
	}
	add("joining", "", arrivalCell(p, h))
	if !h.GetFresh() {
		return
	}
	add("error", "", table.Cell{Text: Complaint(h), Style: table.Bad})
	if c := appliedCell(p, h); c.Style != table.Plain {
		add("settings", "", c)
	}
	add("settings", "restart pending for ", pendingRestartCell(p, h))
	add("fencing", "level "+cmp.Or(h.GetReport().GetFenceLevel(), "none")+"; why not stronger: ",
		table.Cell{Text: h.GetReport().GetFenceNote()})
	add("virtual IP", "", virtualIPCell(p, h))
}

// memberStatus shows what a host's database is doing. It never uses an overdue report.
func memberStatus(p *witnessv1.Pair, name string) table.Cell {
	h := findHost(p, name)
	e := h.GetReport().GetEngine()
	switch {
	case p.GetAsOf().GetStale():
		return table.Cell{Text: name + ", state unknown", Style: table.Warn}
	case !h.GetFresh():
		return table.Cell{Text: overdueText(h, name) + ", state unknown", Style: table.Bad}
	}
	state := memberState(p, name)
	if e.GetTimeline() > 0 {
		state.Text += ", " + formatPosition(e, findMember(p, name).GetEngine())
	}
	if site := siteOf(p, name); site != "" && len(p.GetReplicas()) > 0 {
		name += " (" + site + ")"
	}
	return table.Cell{Text: name + ", " + state.Text, Style: state.Style}
}

// memberState is the state of the primary or the mirror in a few words.
func memberState(p *witnessv1.Pair, name string) table.Cell {
	h := findHost(p, name)
	primary := name == p.GetPrimary()
	e := h.GetReport().GetEngine()
	state := "not replicating"
	style := table.Bad
	switch {
	case p.GetAsOf().GetStale():
		state = "unknown"
		style = table.Warn
	case !h.GetFresh():
		state = "unreachable"
	case isStarting(h):
		state = "unknown: " + startingText
		style = table.Warn
	case !e.GetRunning():
		state = "database not running"
	case e.GetWatched():
		state = "reports the role " + cmp.Or(e.GetRole(), "none")
		style = table.Plain
	case primary && Serves(p):
		state = "accepts writes"
		style = table.Plain
	case primary && CommitsWait(p):
		state = "commits wait"
	case primary:
		state = "accepts no writes"
	case h.GetReport().GetServing():
		state = "reports that it accepts writes"
	case e.GetFollowing():
		state = "replicating"
		style = table.Plain
	}
	return table.Cell{Text: state, Style: style}
}

func failoverStatus(p *witnessv1.Pair) table.Cell {
	switch {
	case p.GetAsOf().GetStale():
		return table.Cell{Text: "unknown: the data is stale", Style: table.Warn}
	case checkFailed(p):
		return table.Cell{Text: "may fail: a readiness check fails", Style: table.Bad}
	case QuorumAtRisk(p):
		return table.Cell{Text: "NOT ready: " + Blocked(p), Style: table.Bad}
	case !p.GetFailoverReady():
		return table.Cell{Text: "NOT possible: " + Blocked(p), Style: table.Bad}
	case Critical(p) != "":
		return table.Cell{Text: "at risk: there is a critical warning", Style: table.Bad}
	case !Protected(p):
		return table.Cell{Text: "possible, but " + Unprotected(p), Style: table.Warn}
	}
	return table.Cell{Text: "ready: would fail over if the primary were lost now", Style: table.Good}
}

// Replication shows the replication mode and the mirror's lag. The lag in seconds is the age of the oldest acknowledged
// commit that the mirror lacks.
func Replication(p *witnessv1.Pair) table.Cell {
	primary := findHost(p, p.GetPrimary())
	mirror := findHost(p, p.GetMirror())
	e := primary.GetReport().GetEngine()
	m := mirror.GetReport().GetEngine()
	if p.GetAsOf().GetStale() || !primary.GetFresh() || !e.GetRunning() {
		return table.Cell{Text: "lag unknown: no current data from the primary", Style: table.Warn}
	}
	distance := func(from, to uint64) string {
		return formatSize(p, max(from, to)-from)
	}
	synchronous := e.GetMirrorAttached() && e.GetCommits() == commitsHeld && p.GetRight() == witnessv1.Right_RIGHT_LEASED
	hasPosition := e.GetMirrorAttached() && e.GetMirrorFlushed() > 0
	size := "size unknown"
	age := "time unknown"
	if hasPosition {
		size = distance(e.GetMirrorFlushed(), e.GetPosition())
	}
	switch lacks := e.GetLacks().AsDuration(); {
	case lacks > 0 && e.GetLacksMore():
		age = "at least " + Duration(lacks)
	case lacks > 0:
		age = Duration(lacks)
	case synchronous, hasPosition && e.GetMirrorFlushed() >= e.GetPosition():
		age = "0s"
	}
	c := table.Cell{Text: commitMode(e)}
	if !e.GetMirrorAttached() {
		c.Text = "mirror not connected"
	}
	c.Text += "; lag " + size + ", " + age
	if mirror.GetFresh() && m.GetReplayed() > 0 {
		c.Text += "; replay lag " + distance(m.GetReplayed(), m.GetPosition())
	}
	if !synchronous {
		c.Style = table.Warn
	}
	return c
}

// softwareText names the engine and the versions of the servers and agents, for each host if they differ.
func softwareText(p *witnessv1.Pair) string {
	primary := findHost(p, p.GetPrimary())
	mirror := findHost(p, p.GetMirror())
	versions := func(a, b string) string {
		a = cmp.Or(a, "unknown")
		b = cmp.Or(b, "unknown")
		if a == b {
			return a
		}
		return fmt.Sprintf("%s on %s, %s on %s", a, p.GetPrimary(), b, p.GetMirror())
	}
	return fmt.Sprintf("%s version %s; agent version %s", cmp.Or(findMember(p, p.GetPrimary()).GetEngine(), "database"),
		versions(primary.GetReport().GetEngine().GetServerVersion(), mirror.GetReport().GetEngine().GetServerVersion()),
		versions(primary.GetAgent().GetVersion(), mirror.GetAgent().GetVersion()))
}

// ConnectionString returns the libpq connection string of a PostgreSQL pair, with every host that can become its
// primary. It returns "" for other engines, if the address of the primary or the mirror is unknown, or if clients must
// use the gates.
func ConnectionString(p *witnessv1.Pair) string {
	var hosts, ports []string
	for _, m := range AllMembers(p) {
		if c := FindReplica(p, m.GetHost()); c != nil && (isDelayed(c) || m.GetServiceAddress() == "") {
			continue
		}
		host, port, err := net.SplitHostPort(m.GetServiceAddress())
		if err != nil || m.GetEngine() != enginePostgres {
			return ""
		}
		hosts = append(hosts, host)
		ports = append(ports, port)
	}
	if len(hosts) == 0 || requiresGate(p) {
		return ""
	}
	text := "host=" + strings.Join(hosts, ",")
	if slices.Min(ports) == slices.Max(ports) { // libpq takes one port, or one for each host
		ports = ports[:1]
	}
	if list := strings.Join(ports, ","); list != "5432" {
		text += " port=" + list
	}
	t := clientconfig.TimeoutsFor(p.GetPolicy().GetLease().AsDuration(), p.GetPolicy().GetMirrorTimeout().AsDuration())
	return fmt.Sprintf("%s target_session_attrs=read-write connect_timeout=%d tcp_user_timeout=%d keepalives_idle=2 "+
		"keepalives_interval=1 keepalives_count=%d", text, t.Connect, t.TCP*1000, t.TCP)
}

// renderConnectionString wraps only between parameters, where libpq accepts a line break.
func (v View) renderConnectionString(text string) string {
	var lines []string
	for parameter := range strings.FieldsSeq(text) {
		last := len(lines) - 1
		if last >= 0 && (v.Screen.Width <= 0 || len(commandLine(lines[last]))+len(parameter) <= v.Screen.Width) {
			lines[last] += " " + parameter
		} else {
			lines = append(lines, parameter)
		}
	}
	var b strings.Builder
	for _, line := range lines {
		b.WriteString(commandLine(line))
	}
	return b.String()
}

func requiresGate(p *witnessv1.Pair) bool {
	return slices.ContainsFunc(AllHosts(p), func(h *witnessv1.HostState) bool {
		return h.GetReport().GetFenceLevel() == "gate" && !isDelayed(FindReplica(p, h.GetHost()))
	})
}

// connectHint introduces the connection string, or replaces it if there is none.
func connectHint(p *witnessv1.Pair) string {
	switch {
	case ConnectionString(p) != "":
		return "with libpq (other drivers: docs/guides/clients.md):"
	case requiresGate(p):
		return "through the agents' gates (built-in TCP proxies): see docs/guides/clients.md"
	}
	address := cmp.Or(findMember(p, p.GetPrimary()).GetServiceAddress(), "an unknown address")
	return "the primary is at " + address + "; to follow a failover, see docs/guides/clients.md"
}

// renderTopWarnings renders the most severe warnings, and only the codes of the rest.
func (v View) renderTopWarnings(p *witnessv1.Pair, shown Remark) string {
	var b strings.Builder
	var listed []Remark
	var omitted []string
	for _, m := range Remarks(p) {
		switch {
		case m == shown:
		case len(listed) < summaryWarnings || m.Critical():
			listed = append(listed, withoutHostError(p, m))
		default:
			omitted = append(omitted, m.Code)
		}
	}
	b.WriteString(v.renderRemarks(listed, func(m Remark) string { return "from " + m.Host }))
	if n := len(omitted); n > 0 {
		slices.Sort(omitted)
		text := fmt.Sprintf("%d more (%s): see pair show --verbose", n, strings.Join(slices.Compact(omitted), ", "))
		b.WriteString(v.renderParagraph(text, "  ", table.Warn))
	}
	return b.String()
}

// withoutHostError shortens a warning whose text is its host's error, which the summary has already shown.
func withoutHostError(p *witnessv1.Pair, m Remark) Remark {
	h := findHost(p, m.Host)
	for _, w := range HostWarnings(h) {
		rest, isSource := strings.CutPrefix(m.What, w.GetText())
		if isSource && w.GetText() != "" && strings.HasPrefix(Complaint(h), w.GetText()) {
			m.What = "see its error above" + rest
			break
		}
	}
	return m
}
