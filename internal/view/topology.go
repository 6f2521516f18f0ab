package view

import (
	"cmp"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Copy is one host in the picture of a pair.
type Copy struct {
	Host, Role, Site string
	State            table.Cell
	Link             table.Cell // how it replicates from the primary
	Streaming        bool       // current reports show that it does
	Lag              string     // empty: unknown
}

// Topology returns the primary, and the mirror followed by the replicas.
func Topology(p *witnessv1.Pair) (primary Copy, standbys []Copy) {
	newCopy := func(host string, state table.Cell) Copy {
		if state.Style == table.Plain && !findHost(p, host).GetReport().GetEngine().GetWatched() {
			state.Style = table.Good
		}
		return Copy{Host: host, Role: Role(p, host), Site: siteOf(p, host), State: state,
			Link: table.Cell{Text: "unknown", Style: table.Faint}}
	}
	mirror := newCopy(p.GetMirror(), memberState(p, p.GetMirror()))
	source := currentEngine(p, p.GetPrimary())
	switch {
	case source.GetMirrorAttached():
		mirror.Streaming, mirror.Link = true, table.Cell{Text: commitMode(source), Style: table.Warn}
		if source.GetCommits() == commitsHeld && !CommitsWait(p) && mirror.State.Style == table.Good {
			mirror.Link.Style = table.Good
		}
	case source != nil:
		mirror.Link = table.Cell{Text: "not connected", Style: table.Bad}
	}
	if _, known := MirrorLag(p); known {
		mirror.Lag = formatMirrorLag(p)
	}
	if Attaching(p) && !mirror.Streaming {
		mirror.State = table.Cell{Text: "rejoining", Style: table.Warn}
		mirror.Link.Style = table.Warn
	}
	standbys = []Copy{mirror}
	for _, c := range p.GetReplicas() {
		state, _ := replicaStatus(p, c)
		replica := newCopy(ReplicaHost(c), state)
		switch size, age := replicaLag(p, c); {
		case currentEngine(p, replica.Host) == nil:
		case c.GetReplicating():
			replica.Streaming = true
			replica.Link = table.Cell{Text: "asynchronous"}
			replica.Lag = size + ", " + age
		default:
			replica.Link = table.Cell{Text: "not connected", Style: state.Style}
		}
		standbys = append(standbys, replica)
	}
	return newCopy(p.GetPrimary(), memberState(p, p.GetPrimary())), standbys
}

// currentEngine returns the state of a host's database, or nil unless a current report shows that it runs.
func currentEngine(p *witnessv1.Pair, host string) *witnessv1.EngineState {
	h := findHost(p, host)
	if p.GetAsOf().GetStale() || !h.GetFresh() || !h.GetReport().GetEngine().GetRunning() {
		return nil
	}
	return h.GetReport().GetEngine()
}

// FlushLag returns how much of the primary's WAL or binlog the connected mirror has not acknowledged.
func FlushLag(p *witnessv1.Pair) (lag uint64, known bool) {
	e := currentEngine(p, p.GetPrimary())
	flushed := e.GetMirrorFlushed()
	return max(e.GetPosition(), flushed) - flushed, e.GetMirrorAttached() && flushed > 0
}

// ReplayLag returns how much the replicating mirror has received but not applied.
func ReplayLag(p *witnessv1.Pair) (lag uint64, known bool) {
	e := currentEngine(p, p.GetMirror())
	return max(e.GetPosition(), e.GetReplayed()) - e.GetReplayed(), e.GetFollowing() && e.GetReplayed() > 0
}

// CommitWait returns how long recent synchronous commits waited for the mirror.
func CommitWait(p *witnessv1.Pair) (wait time.Duration, known bool) {
	e := currentEngine(p, p.GetPrimary())
	wait = e.GetCommitWait().AsDuration()
	return wait, wait > 0 && e.GetMirrorAttached() && e.GetCommits() == commitsHeld
}

// CommitRate returns the primary's write transactions per second.
func CommitRate(p *witnessv1.Pair) (rate float32, known bool) {
	e := currentEngine(p, p.GetPrimary())
	return e.GetCommitRate(), e != nil && e.CommitRate != nil
}

// Distance formats a difference between replication positions in the unit of a pair's engine.
func Distance(p *witnessv1.Pair, n uint64) string { return formatDistance(primaryEngine(p), n) }

// Attaching reports whether a pair is exposed only because its roles have just changed, and will arm by itself.
func Attaching(p *witnessv1.Pair) bool { return isAttaching(p, p.GetLast()) }

// Software names a pair's database and the version last reported, for both hosts if they differ.
func Software(p *witnessv1.Pair) string {
	name := primaryEngine(p)
	switch name {
	case enginePostgres:
		name = "PostgreSQL"
	case engineMariaDB:
		name = "MariaDB"
	}
	primary := findHost(p, p.GetPrimary()).GetReport().GetEngine().GetServerVersion()
	mirror := findHost(p, p.GetMirror()).GetReport().GetEngine().GetServerVersion()
	if primary != "" && mirror != "" && primary != mirror {
		primary += " / " + mirror
	}
	return table.Clean(strings.TrimSpace(name + " " + cmp.Or(primary, mirror)))
}

// Targets compares the expected impact of a failover with the pair's RTO and RPO.
func Targets(p *witnessv1.Pair) []Fact {
	var rows factList
	if p.GetPolicy().GetRto() != nil && p.GetEstimate() != nil {
		if p.GetFailoverReady() {
			rows.addText("RTO", rtoText(p))
		}
		rows.addText("RPO", rpoText(p))
	}
	return rows
}

// MirrorLag returns how much of the primary's WAL or binlog the mirror lacks. For a disconnected mirror that is a lower
// bound, from its last report. It is unknown without a current report of the primary, which may still be committing.
func MirrorLag(p *witnessv1.Pair) (lag uint64, known bool) {
	if lag, known = FlushLag(p); known || !Serves(p) {
		return lag, known
	}
	lag = findCopy(p, p.GetMirror()).GetUnreplicated()
	return lag, lag > 0 // zero may also mean unknown
}

// DescribeMirrorLag is [Lag] with the size of a disconnected mirror's lag.
func DescribeMirrorLag(p *witnessv1.Pair) string {
	_, isKnown := MirrorLag(p)
	switch _, isConnected := FlushLag(p); {
	case !isKnown:
		return Lag(p)
	case isConnected:
		return formatMirrorLag(p)
	}
	return Lag(p) + ", " + formatMirrorLag(p)
}

func formatMirrorLag(p *witnessv1.Pair) string {
	lag, _ := MirrorLag(p)
	if _, isConnected := FlushLag(p); !isConnected {
		return "at least " + Distance(p, lag)
	}
	return Distance(p, lag)
}
