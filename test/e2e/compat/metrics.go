package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
)

// scrape returns the metrics of all nodes and agents of the healthy system.
func (u *upgrade) scrape(ctx context.Context) (features, error) {
	if err := u.waitHealthy(ctx); err != nil {
		return nil, err
	}
	dial := func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		err = u.scraper.Do(func() error {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
	client := http.Client{Timeout: stepTimeout, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	addresses := []string{u.pair.Hosts[0].HTTP, u.pair.Hosts[1].HTTP}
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
