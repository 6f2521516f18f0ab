package main

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"
)

// scrape returns the metrics of all nodes and agents of the healthy system.
func (u *upgrade) scrape(ctx context.Context) (features, error) {
	if err := u.waitHealthy(ctx); err != nil {
		return nil, err
	}
	transport := &http.Transport{DialContext: u.scraper.Dial, DisableKeepAlives: true}
	client := http.Client{Timeout: stepTimeout, Transport: transport}
	addresses := []string{u.Pair.Hosts[0].HTTP, u.Pair.Hosts[1].HTTP}
	for _, n := range u.Nodes {
		addresses = append(addresses, n.HTTP)
	}
	metrics := features{}
	for _, address := range addresses {
		response, err := client.Get("http://" + address + "/metrics")
		if err != nil {
			return nil, err
		}
		text, err := io.ReadAll(response.Body)
		if err := errors.Join(err, response.Body.Close()); err != nil {
			return nil, err
		}
		metrics.addMetrics(string(text))
	}
	return metrics, nil
}

// dropAbsentWarnings removes the metrics of warnings of which next has no series. A healthy system has those only by
// chance, as while a check is pending.
func (f features) dropAbsentWarnings(next features) {
	maps.DeleteFunc(f, func(feature string, _ bool) bool {
		name, _, _ := strings.Cut(feature, " ")
		return strings.HasSuffix(name, "_warning_info") && !next[name+" is a gauge"]
	})
}
