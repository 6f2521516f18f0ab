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
	// A healthy system has these series only by chance, as while a check is pending.
	maps.DeleteFunc(metrics, func(feature string, _ bool) bool { return strings.Contains(feature, "_warning_info ") })
	return metrics, nil
}
