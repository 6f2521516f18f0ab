package conformance

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// cleanUp undoes every fault and drops what this run or an earlier one created: the groups and databases, and with
// everything set also the endpoints, certificates and logins. It does as much as it can. The error holds the T-SQL that
// removes the rest.
func (r *run) cleanUp(ctx context.Context, everything bool) error {
	problems := []error{r.do(ctx, r.healLink)}
	for _, s := range r.servers {
		problems = append(problems, r.do(ctx, r.startInstance(s)))
	}
	for _, s := range r.servers {
		problems = append(problems, r.do(ctx, r.restartEndpoint(s)))
	}
	// Dropping a group or session may need the other instances, so no endpoint goes until all have been tried.
	data := func(s *server, inv inventory) []removal { return inv.dataRemovals(s) }
	failed := map[*server]error{}
	for _, s := range r.servers {
		failed[s] = r.removeObjects(ctx, s, data)
	}
	for _, s := range r.servers {
		if everything && failed[s] == nil {
			failed[s] = r.removeObjects(ctx, s, func(_ *server, inv inventory) []removal { return inv.securityRemovals() })
		}
		if failed[s] != nil {
			problems = append(problems, fmt.Errorf("%w\n%s", failed[s], s.manualCleanup()))
		}
	}
	return errors.Join(problems...)
}

// restartEndpoint starts an endpoint that a check has left stopped.
func (r *run) restartEndpoint(s *server) step {
	return func(ctx context.Context) error {
		endpoint, found, err := s.client().Endpoint(ctx)
		if err != nil || !found || endpoint.Name != s.endpointName || endpoint.State == sqlserver.EndpointStarted {
			return err
		}
		return s.startEndpoint(ctx)
	}
}

// removeObjects runs a plan until a fresh inventory leaves nothing to do.
func (r *run) removeObjects(ctx context.Context, s *server, plan func(*server, inventory) []removal) error {
	const downSeconds = 30
	elapsed := startStopwatch()
	return r.do(ctx, func(ctx context.Context) error {
		return r.retry(ctx, "clean up "+s.name, func(ctx context.Context) error {
			if err := s.takeInventory(ctx); err != nil {
				down := sqlserver.ClassOf(err) == sqlserver.ClassUnreachable && !errors.Is(err, context.DeadlineExceeded)
				if down && elapsed() > r.seconds(downSeconds) {
					return finalError{err}
				}
				return err
			}
			for _, statement := range plan(s, s.held) {
				if err := withTimeout(2*attemptTimeout, s.admin(statement.Statement))(ctx); err != nil && !statement.optional {
					return err
				}
			}
			if err := s.takeInventory(ctx); err != nil {
				return err
			}
			if left := plan(s, s.held); len(left) > 0 {
				return fmt.Errorf("%s had no effect", left[len(left)-1])
			}
			return nil
		})
	})
}

// takeInventory updates s.held, which keeps the last one that could be read.
func (s *server) takeInventory(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	inv, err := s.readInventory(ctx)
	if err == nil {
		s.held = inv
	}
	return err
}

// manualCleanup returns instructions that remove what the last inventory found.
func (s *server) manualCleanup() string {
	lines := []string{fmt.Sprintf("Run this command again, or run on %s (%s):", s.name, s.Address)}
	for _, statement := range append(s.held.dataRemovals(s), s.held.securityRemovals()...) {
		line := "  " + statement.Text + ";"
		if statement.optional {
			line += " -- may fail"
		}
		lines = append(lines, line, "  GO")
	}
	lines = append(lines, "  -- and drop anything else whose name starts with "+prefix)
	return strings.Join(lines, "\n")
}
