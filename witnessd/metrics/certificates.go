package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/internal/identity"
)

// identityMetrics returns the gauges for certificate alerts.
func identityMetrics(k *identity.Keeper) []prometheus.Collector {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "witnessd_" + name, Help: help}, value)
	}
	all := []prometheus.Collector{
		gauge("insecure", "1 if the node runs with --insecure and accepts calls from anyone.",
			func() float64 { return boolValue(k == nil) }),
		gauge("certificate_expires_seconds",
			"Unix time at which this node's certificate expires; 0 with --insecure.", func() float64 {
				if k == nil {
					return 0
				}
				return float64(k.Expires().Unix())
			}),
	}
	if k == nil {
		return all
	}
	return append(all,
		gauge("certificate_renew_by_seconds", "Unix time by which this node's certificate should be renewed.",
			func() float64 { return float64(k.RenewBy().Unix()) }),
		gauge("ca_expires_seconds",
			"Unix time at which the first CA certificate that this node depends on expires; 0 if unknown.",
			func() float64 { return caTime(k, func(ca identity.CAExpiry) time.Time { return ca.Expires }) }),
		gauge("ca_renew_by_seconds", "Unix time at which warnings about the first expiring CA certificate begin; 0 if "+
			"unknown.",
			func() float64 { return caTime(k, func(ca identity.CAExpiry) time.Time { return ca.RenewBy }) }),
		gauge("certificate_trouble", "1 if some of the TLS files on disk could not be loaded; see witnessctl status.",
			func() float64 { return boolValue(k.Broken()) }))
}

// caTime returns a Unix time of the first CA certificate to expire, or 0 if none is known.
func caTime(k *identity.Keeper, which func(identity.CAExpiry) time.Time) float64 {
	ca, known := k.CAExpiry()
	if !known {
		return 0
	}
	return float64(which(ca).Unix())
}
