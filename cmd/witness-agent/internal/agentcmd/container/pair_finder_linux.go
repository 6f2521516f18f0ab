package container

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/proto/identity"
)

// pairFinder asks others whether this host is in a pair. Its volume does not tell, because it may be new or restored.
type pairFinder struct {
	c       config.Config
	partner string
}

// askBoth returns false only if neither the witness nor the partner knows a pair. The witness alone does not tell,
// because it may be new, or from a backup that is older than the pair.
func (f pairFinder) askBoth(ctx context.Context) (paired bool, err error) {
	if paired, err = f.askWitness(ctx); err != nil || paired {
		return paired, err
	}
	return f.askPartner(ctx)
}

// answerTimeout limits each question of checkNoPair, and so delays a database that runs without a witness.
const answerTimeout = 3 * time.Second

// checkNoPair fails if the host is known to be in a pair. An ordinary database must start without a witness, so no
// answer is no failure. The witness's answer prevails, because the partner may have joined another pair.
func (f pairFinder) checkNoPair(ctx context.Context) error {
	for _, source := range []struct {
		name string
		ask  func(context.Context) (bool, error)
	}{{"the witness", f.askWitness}, {"the agent of " + f.partner, f.askPartner}} {
		question, cancel := context.WithTimeout(ctx, answerTimeout)
		paired, err := source.ask(question)
		cancel()
		switch {
		case err != nil:
		case paired:
			return fmt.Errorf("the volume is from a time without a pair, but %s knows one, so the database waits for "+
				"its role; if there is no witness any more, stop %s", source.name, f.partner)
		default:
			return nil
		}
	}
	return ctx.Err()
}

func (f pairFinder) askWitness(ctx context.Context) (paired bool, err error) {
	who, err := identity.Open(f.c.TLS, identity.Host, nil)
	if err != nil {
		return false, err
	}
	if paired, err = link.HasPair(ctx, f.c.Witness.Endpoints, who); err != nil {
		return false, fmt.Errorf("ask the witness: %w", err)
	}
	return paired, nil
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
