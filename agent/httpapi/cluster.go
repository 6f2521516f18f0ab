package httpapi

import (
	"cmp"
	"encoding/json"
	"math"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/witnessd/witnessd/agent/quorum"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Cluster returns the current status of the host's cluster node. It does not depend on the agent's loop.
type Cluster func() quorum.Status

// AddRoutes serves /cluster, and passes other requests to next. On a host without a database it also serves /health and
// /readiness.
func (c Cluster) AddRoutes(next http.Handler, clusterOnly bool) http.Handler {
	voting := c.newHandler(func(s quorum.Status) bool { return s.CountsVote })
	healthy := c.newHandler(func(s quorum.Status) bool { return s.CountsVote || s.WitnessAnswers })
	mux := http.NewServeMux()
	mux.Handle("/", next)
	for _, method := range []string{http.MethodGet, http.MethodOptions} {
		mux.Handle(method+" /cluster", voting)
		if clusterOnly {
			mux.Handle(method+" /readiness", voting)
			mux.Handle(method+" /health", healthy)
		}
	}
	return disableCaching(mux)
}

// clusterPage is the JSON body of /cluster.
type clusterPage struct {
	WitnessAnswers bool            `json:"witness_answers"`
	Report         json.RawMessage `json:"report"`
	Answer         json.RawMessage `json:"answer"`
}

func (c Cluster) newHandler(isOK func(quorum.Status) bool) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		status := c()
		encoder := protojson.MarshalOptions{UseProtoNames: true}
		body := clusterPage{WitnessAnswers: status.WitnessAnswers}
		var err error
		body.Report, err = encoder.Marshal(status.Report)
		if err == nil && status.Answer != nil {
			body.Answer, err = encoder.Marshal(status.Answer)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		writeResponse(w, req, isOK(status), body)
	}
}

// StatusLine summarizes the node for systemctl status.
func (c Cluster) StatusLine() string {
	s := c()
	name := "cluster " + cmp.Or(s.Answer.GetName(), s.Report.GetClusterName(), "node")
	switch {
	case s.CountsVote && s.NeedsAgent:
		return name + ": has the vote alone; stopping the agent ends its quorum"
	case s.CountsVote:
		return name + ": has the vote"
	case s.Report.GetQdevice() == witnessv1.QdeviceState_QDEVICE_STATE_DOWN:
		return name + ": corosync-qdevice is not connected"
	case s.Report.GetQdevice() == witnessv1.QdeviceState_QDEVICE_STATE_STALLED:
		return name + ": corosync-qdevice is not responding"
	case s.Report.GetVote() != witnessv1.Vote_VOTE_NO:
		return name + ": waiting for the vote"
	case !s.WitnessAnswers:
		return name + ": no vote, the witness is unreachable"
	}
	return name + ": no vote"
}

// Describe implements prometheus.Collector. It describes nothing, because the warnings' series come and go.
func (Cluster) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c Cluster) Collect(ch chan<- prometheus.Metric) {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	add := func(kind prometheus.ValueType, name, help string, value float64) {
		ch <- prometheus.MustNewConstMetric(prometheus.NewDesc("witness_agent_"+name, help, nil, nil), kind, value)
	}
	s := c()
	lease := s.Lease.Seconds()
	if s.Report.GetPermanent() {
		lease = math.Inf(1)
	}
	up := s.Report.GetQdevice() == witnessv1.QdeviceState_QDEVICE_STATE_UP
	add(gauge, "cluster_vote", "1 if this node has the witness's vote and has confirmed it.", boolToFloat(s.CountsVote))
	add(gauge, "cluster_lease_seconds", "Time left on the vote's lease; +Inf: no lease needed, 0: no vote.", lease)
	add(gauge, "cluster_qdevice_up", "1 if corosync-qdevice is connected and responds.", boolToFloat(up))
	add(gauge, "cluster_quorate", "1 if corosync-qdevice reports quorum.", boolToFloat(up && s.Report.GetQuorate()))
	add(gauge, "cluster_members", "Nodes in this node's ring; 0: unknown.", float64(len(s.Report.GetMembers())))
	add(counter, "cluster_vote_changes_total", "Changes between yes, no and wait.", float64(s.VoteChanges))
	add(counter, "cluster_refusals_total", "Connections to cluster.listen that the agent closed.", float64(s.Refusals))
	warning := prometheus.NewDesc("witness_agent_cluster_warning_info", "1 for each of the node's warnings.",
		[]string{"code"}, nil)
	for _, w := range s.Report.GetWarnings() {
		ch <- prometheus.MustNewConstMetric(warning, gauge, 1, w.GetCode())
	}
}
