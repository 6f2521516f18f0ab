package metrics

import (
	"context"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/rpc"
)

// scrapeTimeout limits how long a scrape waits for the pairs, which are unavailable without a quorum.
const scrapeTimeout = 2 * time.Second

const onlyLeader = "Only the leader exports it: scrape all nodes."

// pairMetrics are built on each scrape from the data behind `witnessctl pair list`. Only the leader receives
// reports and exports them; if followers did too, each pair would be counted three times.
//
// They bypass the registry, which would validate, hash and sort 19 series for each of thousands of pairs. Leases
// would expire while that garbage is collected.
type pairMetrics struct {
	all families

	armed, ready, blocked, held, lag            *family // of a pair
	condition, activity, layout                 *family // its condition
	rto, rpo, outage, loss                      *family // its targets, and what a failover would cost
	since, lasted, lost                         *family // its last change of primary
	drilled, drillDone                          *family // its last drill
	shared, nodesShared                         *family // failure domains shared by hosts, and by nodes
	primary, reporting, serving, fence, restart *family // of each of its hosts
	warning                                     *family // of each of their warnings
	duplicate                                   *family // of a host that has a copy

	replicas replicaMetrics
}

// family is the series of one gauge.
type family dto.MetricFamily

// add appends a series. The labels must be sorted by name, and may be shared between series.
func (f *family) add(value float64, labels []*dto.LabelPair) {
	series := &struct { // one allocation instead of three
		metric dto.Metric
		gauge  dto.Gauge
		value  float64
	}{value: value}
	series.metric.Label = labels
	series.metric.Gauge = &series.gauge
	series.gauge.Value = &series.value
	f.Metric = append(f.Metric, &series.metric)
}

func newLabel(name, value string) *dto.LabelPair { return &dto.LabelPair{Name: &name, Value: &value} }

// families is the leader's gauges in one scrape.
type families []*dto.MetricFamily

func (all *families) addGauge(name, help string) *family {
	f := &dto.MetricFamily{
		Name: new("witnessd_" + name), Help: new(help + " " + onlyLeader), Type: dto.MetricType_GAUGE.Enum(),
	}
	*all = append(*all, f)
	return (*family)(f)
}

func (all *families) dropEmpty() []*dto.MetricFamily {
	return slices.DeleteFunc(*all, func(f *dto.MetricFamily) bool { return len(f.GetMetric()) == 0 })
}

func newPairMetrics() *pairMetrics {
	var all families
	gauge := all.addGauge
	desc := func(name, help string) *family { return gauge("pair_"+name, help) }
	m := &pairMetrics{
		armed: desc("armed", "1 if the pair is armed for automatic failover: right is leased and mode is automatic."),
		ready: desc("failover_ready", "1 if the pair would fail over if its primary were lost now, and the witness would "+
			"keep its quorum without either machine."),
		condition: desc("condition_info", "1 for the pair's state of service and of protection."),
		activity:  desc("activity_info", "1 for each running operation."),
		layout:    desc("warning_info", "1 for each warning of the witness about where the pair's hosts are."),
		blocked: desc("failover_blocked_info",
			"1 for the first reason why the pair would not fail over; absent while it would."),
		held: desc("commits_held", "1 while commits wait for the mirror (synchronous replication); absent if unknown."),
		lag: desc("lag_bytes", "Bytes of WAL or binlog that the connected mirror has not confirmed; absent if unknown "+
			"and for SQL Server."),
		rto: desc("rto_seconds", "Recovery time objective: the longest acceptable write downtime."),
		rpo: desc("rpo_seconds", "Recovery point objective: the longest acceptable span of lost commits."),
		outage: desc("outage_estimate_seconds", "Estimated write downtime if the primary's host failed now; during an "+
			"outage, counted from its start. Absent if there would be no failover."),
		loss: desc("loss_estimate_seconds", "Estimated span of acknowledged commits that would be lost with the "+
			"primary's host; absent if unknown."),
		since: desc("promotion_timestamp_seconds", "When the last failover or switchover was decided, or a later outage "+
			"without one began; absent before the first."),
		lasted: desc("promotion_outage_seconds", "Write downtime of the last failover, switchover or outage, to within "+
			"a heartbeat; absent until the new primary accepts writes."),
		lost: desc("promotion_loss_seconds", "Upper bound on the span of acknowledged commits lost in the last failover "+
			"or switchover; absent if unknown."),
		drilled: desc("drill_timestamp_seconds", "When the last drill began; absent before the first."),
		drillDone: desc("drill_done", "1 if the last drill completed without data loss; absent before the first drill "+
			"and during a drill."),
		shared: desc("shared_place_info", "1 for each failure domain that both hosts share, such as a rack. Sites do "+
			"not count."),
		nodesShared: gauge("shared_place_info", "1 for each failure domain that several nodes share. A site counts only "+
			"if losing it would cost the quorum."),
		primary:   desc("host_primary", "1 if the host is the recorded primary, 0 if it is the mirror."),
		reporting: desc("host_heard", "1 if the host's agent is reporting, 0 if its report is overdue."),
		serving: desc("host_serving", "1 if the host accepts writes as the primary; absent while it is unreachable, or "+
			"its agent is starting."),
		fence: desc("host_fence_info", "1 for the fence level in the host's last report."),
		restart: desc("host_restart_pending_settings",
			"Settings that need a database restart, according to the host's last report."),
		warning:   desc("host_warning_info", "1 for each code and severity of the warnings that a reporting host has."),
		duplicate: desc("host_duplicate_info", "1 while a second machine runs under the host's name, with both addresses."),
		replicas:  newReplicaMetrics(desc),
	}
	m.all = all
	return m
}

// gatherPairs returns the per-pair metrics of one scrape, or nil unless this node is the confirmed leader.
func gatherPairs(ctx context.Context, s *rpc.Server) []*dto.MetricFamily {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	pairs, err := s.Pairs(ctx)
	if err != nil {
		return nil
	}
	m := newPairMetrics()
	seen := map[string]bool{} // racks at two sites can have the same name
	for _, shared := range s.SharedPlaces(ctx) {
		if !seen[shared.GetPlace()] {
			m.nodesShared.add(1, []*dto.LabelPair{newLabel("place", shared.GetPlace())})
		}
		seen[shared.GetPlace()] = true
	}
	for p := range pairs {
		name := newLabel("pair", p.GetName())
		m.addPair(name, p)
		m.addCondition(name, p.GetCondition())
		for _, h := range p.GetHosts() {
			m.addHost(name, p, h)
		}
		m.addProtection(name, p)
		for _, c := range p.GetReplicas() {
			m.addReplica(name, c)
		}
	}
	return m.all.dropEmpty()
}

func (m *pairMetrics) addPair(name *dto.LabelPair, p *witnessv1.Pair) {
	labels := []*dto.LabelPair{name}
	gauge := func(f *family, v float64) { f.add(v, labels) }
	gauge(m.armed, boolValue(p.GetStage() == witnessv1.Stage_STAGE_READY && p.GetRight() == witnessv1.Right_RIGHT_LEASED &&
		p.GetMode() == witnessv1.Mode_MODE_AUTOMATIC))
	gauge(m.ready, boolValue(p.GetFailoverReady()))
	if why := p.GetFailoverBlocked(); why != nil {
		m.blocked.add(1, []*dto.LabelPair{name, newLabel("reason", why.GetReason())})
	}
	// Unknown values are omitted, but a lower bound is exported.
	addDuration := func(f *family, v *durationpb.Duration, open bool) {
		if v.AsDuration() > 0 || !open {
			gauge(f, v.AsDuration().Seconds())
		}
	}
	addDuration(m.rto, p.GetPolicy().GetRto(), false)
	addDuration(m.rpo, p.GetPolicy().GetRpo(), false)
	if e := p.GetEstimate(); e != nil {
		addDuration(m.outage, e.GetOutage(), e.GetOutageOpen() != "")
		addDuration(m.loss, e.GetLoss(), e.GetLossOpen() != "")
	}
	if at := p.GetDrilled(); at != nil {
		gauge(m.drilled, float64(at.AsTime().UnixMilli())/1000)
		if p.GetDrill() == nil {
			gauge(m.drillDone, boolValue(p.GetDrillDone()))
		}
	}
	for _, place := range p.GetSharedPlaces() {
		m.shared.add(1, []*dto.LabelPair{name, newLabel("place", place)})
	}
	if c := p.GetCost(); c != nil {
		gauge(m.since, float64(c.GetAt().AsTime().UnixMilli())/1000)
		if c.GetServed() {
			addDuration(m.lasted, c.GetOutage(), false)
			addDuration(m.lost, c.GetLoss(), c.GetLossMore() && !c.GetOnlyUnlogged())
		}
	}
	i := slices.IndexFunc(p.GetHosts(), func(h *witnessv1.HostState) bool { return h.GetHost() == p.GetPrimary() })
	if i < 0 || !p.GetHosts()[i].GetFresh() {
		return
	}
	e := p.GetHosts()[i].GetReport().GetEngine()
	if commits := e.GetCommits(); commits == "held" || commits == "alone" {
		gauge(m.held, boolValue(commits == "held"))
	}
	if e.GetPosition() > 0 && e.GetMirrorAttached() {
		gauge(m.lag, float64(max(e.GetPosition(), e.GetMirrorFlushed())-e.GetMirrorFlushed()))
	}
}

func (m *pairMetrics) addCondition(name *dto.LabelPair, c *witnessv1.Condition) {
	m.condition.add(1, []*dto.LabelPair{
		name, newEnumLabel("protection", c.GetProtection().String(), "PROTECTION_STATE_"),
		newEnumLabel("service", c.GetService().String(), "SERVICE_STATE_"),
	})
	for _, a := range c.GetActivities() {
		m.activity.add(1, []*dto.LabelPair{newLabel("activity", a.GetName()), name})
	}
	for _, w := range c.GetWarnings() {
		m.layout.add(1, []*dto.LabelPair{newLabel("code", w.GetCode()), name})
	}
}

func (m *pairMetrics) addHost(name *dto.LabelPair, p *witnessv1.Pair, h *witnessv1.HostState) {
	host := newLabel("host", h.GetHost())
	labels := []*dto.LabelPair{host, name}
	m.primary.add(boolValue(h.GetHost() == p.GetPrimary()), labels)
	m.reporting.add(boolValue(h.GetFresh()), labels)
	if r := h.GetReport(); h.GetFresh() {
		if r.GetServing() || !r.GetStarting() {
			m.serving.add(boolValue(r.GetServing()), labels)
		}
		m.warning.addWarnings(name, host, r.GetEngine().GetWarnings())
	}
	m.addMachine(labels, h)
}

// addMachine adds what does not depend on a host's role. The labels are host and pair.
func (m *pairMetrics) addMachine(labels []*dto.LabelPair, h *witnessv1.HostState) {
	host := labels[0]
	name := labels[1]
	if d := h.GetDuplicate(); d != nil {
		m.duplicate.add(1, []*dto.LabelPair{
			newLabel("address", d.GetIncumbentAddress()), newLabel("copy_address", d.GetAddress()), host, name,
		})
	}
	if h.GetHeard() {
		m.fence.add(1, []*dto.LabelPair{host, newLabel("level", fenceLevel(h.GetReport().GetFenceLevel())), name})
		m.restart.add(float64(len(h.GetReport().GetShared().GetRestartPending())), labels)
	}
}

func (f *family) addWarnings(name, host *dto.LabelPair, list []*witnessv1.Warning) {
	for i, w := range list {
		sameSeries := func(other *witnessv1.Warning) bool {
			return other.GetCode() == w.GetCode() && other.GetSeverity() == w.GetSeverity()
		}
		if !slices.ContainsFunc(list[:i], sameSeries) {
			f.add(1, []*dto.LabelPair{newLabel("code", w.GetCode()), host, name, newSeverityLabel(w)})
		}
	}
}

func newSeverityLabel(w *witnessv1.Warning) *dto.LabelPair {
	return newEnumLabel("severity", w.GetSeverity().String(), "SEVERITY_")
}

func newEnumLabel(name, value, prefix string) *dto.LabelPair {
	return newLabel(name, strings.ToLower(strings.TrimPrefix(value, prefix)))
}

// fenceLevel maps unknown levels to one value, so that an agent cannot create arbitrary series.
func fenceLevel(level string) string {
	if slices.Contains([]string{"kernel", "gate", "watchdog", "none", "engine"}, level) { // engine: release 0.5.0
		return level
	}
	return "unknown"
}
