package container

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// These timeouts are how long an absent witness, and then an absent partner, delays an unmanaged server. Nodes that
// start together with this container need some seconds to elect a leader.
const (
	witnessTimeout = 10 * time.Second
	partnerTimeout = 3 * time.Second
)

// pairFinder asks others whether this host is in a pair. Its volume does not tell, because it may be new or restored.
type pairFinder struct {
	c       config.Config
	partner string
}

// findPair says who knows a pair, and what to do if that is wrong. It returns "" and no error only if both the witness
// and the partner know none. The witness alone does not tell, because it may be new, or from a backup that is older
// than the pair.
func (f pairFinder) findPair(ctx context.Context) (evidence string, err error) {
	ask := func(source func(context.Context) (bool, error), timeout time.Duration) bool {
		question, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		paired, unanswered := source(question)
		err = errors.Join(err, unanswered)
		return paired
	}
	if ask(f.askWitness, witnessTimeout) {
		return "the witness has a pair with this host; see witnessctl pair list", nil
	}
	if ask(f.askPartner, partnerTimeout) {
		return f.partner + " is in a pair; if this host is certainly not part of it, stop it or change --partner", nil
	}
	return "", err
}

func (f pairFinder) askWitness(ctx context.Context) (paired bool, err error) {
	who, err := identity.Open(f.c.TLS, identity.Host, nil)
	if err != nil {
		return false, err
	}
	paired, err = awaitFirstAnswer(ctx, f.c.Witness.Endpoints, func(ctx context.Context, node string) (bool, error) {
		return link.HasPair(ctx, node, who)
	})
	if err != nil {
		return false, fmt.Errorf("ask the witness: %w", err)
	}
	return paired, nil
}

// awaitFirstAnswer asks all nodes at once, and retries each until ctx ends. Asked in turn, one that hangs would use up
// the time of the others.
func awaitFirstAnswer(
	ctx context.Context, nodes []string, ask func(context.Context, string) (bool, error),
) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make([]bool, len(nodes))
	failures := make([]error, len(nodes))
	var asking sync.WaitGroup
	for n, node := range nodes {
		asking.Go(func() {
			for {
				answers[n], failures[n] = ask(ctx, node)
				if failures[n] == nil || clock.Sleep(ctx, retryInterval) != nil {
					cancel()
					return
				}
			}
		})
	}
	asking.Wait()
	if n := slices.Index(failures, nil); n >= 0 {
		return answers[n], nil
	}
	return false, errors.Join(failures...)
}

func (f pairFinder) askPartner(ctx context.Context) (paired bool, err error) {
	_, port, _ := net.SplitHostPort(f.c.HTTP.Listen)
	if paired, err = queryPartner(ctx, net.JoinHostPort(f.partner, port)); err != nil {
		return false, fmt.Errorf("ask the agent of %s, which must run with --mirror: %w", f.partner, err)
	}
	return paired, nil
}

// queryPartner reports whether the agent with that HTTP address has an epoch.
func queryPartner(ctx context.Context, address string) (paired bool, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/health", nil)
	if err != nil {
		return false, err
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request) // without any proxy
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	var body struct{ Epoch *uint64 }
	if json.NewDecoder(response.Body).Decode(&body) != nil || body.Epoch == nil {
		return false, fmt.Errorf("it responded with %s, and no epoch", response.Status)
	}
	return *body.Epoch > 0, nil
}
