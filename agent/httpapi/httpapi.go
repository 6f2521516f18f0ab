// Package httpapi serves the agent's role endpoints and metrics from the [Snapshot] that its loop publishes.
//
// The role endpoints answer load balancers with 200 or 503. Each request compares the lease and the snapshot's age
// with the clock, so a hung agent cannot keep an endpoint at 200.
package httpapi

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/witnessd/witnessd/agent/lease"
)

// Handler serves the role endpoints and /metrics. It registers the snapshot's gauges with reg.
func Handler(clock func() lease.Instant, load func() *Snapshot, reg *prometheus.Registry) http.Handler {
	reg.MustRegister(newStatusMetrics(clock, load))
	mux := http.NewServeMux()
	roles{clock: clock, load: load}.addRoutes(mux)
	mux.Handle("GET /metrics", promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))
	return disableCaching(mux)
}

// RoleHandler serves only the role endpoints.
func RoleHandler(clock func() lease.Instant, load func() *Snapshot) http.Handler {
	mux := http.NewServeMux()
	roles{clock: clock, load: load}.addRoutes(mux)
	return disableCaching(mux)
}
