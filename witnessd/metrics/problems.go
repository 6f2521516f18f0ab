package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Problems returns the collector of a node's own problems. Their texts stay out, because they name files and addresses
// and change often.
func Problems(list func() []protocol.NodeProblem) prometheus.Collector {
	return problems{list, prometheus.NewDesc("witnessd_node_problem_info",
		"1 for each kind of problem that this node has found with itself or its surroundings, by code and severity "+
			"(critical, warning); see witnessctl status.", []string{"code", "severity"}, nil)}
}

type problems struct {
	list func() []protocol.NodeProblem
	desc *prometheus.Desc
}

func (p problems) Describe(ch chan<- *prometheus.Desc) { ch <- p.desc }

func (p problems) Collect(ch chan<- prometheus.Metric) {
	critical := map[string]bool{} // by code, because a duplicate series would fail the whole scrape
	for _, problem := range p.list() {
		critical[problem.Code] = critical[problem.Code] || problem.Critical
	}
	for code := range critical {
		severity := "warning"
		if critical[code] {
			severity = "critical"
		}
		ch <- prometheus.MustNewConstMetric(p.desc, prometheus.GaugeValue, 1, code, severity)
	}
}
