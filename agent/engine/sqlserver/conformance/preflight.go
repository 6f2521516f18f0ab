package conformance

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// loginAdvice follows a refusal, whose own advice names keys of the agent's configuration.
const loginAdvice = "for this command, check --user and its password; for a certificate, give --certificate, " +
	"--fingerprint or --trust-server-certificate"

// preflight verifies, by queries alone, that the servers are distinct scratch instances.
func (r *run) preflight(ctx context.Context) error {
	var problems []error
	for i, s := range r.servers {
		if err := r.do(ctx, r.awaitLogin(s)); err != nil {
			return err
		}
		if s.major() < tsql.Version2016 {
			// Older versions lack DROP ... IF EXISTS, so the cleanup would fail.
			return fmt.Errorf("%s is version %s: use SQL Server 2016 or later", s.Address, s.version)
		}
		for _, earlier := range r.servers[:i] {
			if strings.EqualFold(earlier.name, s.name) {
				return fmt.Errorf("%s and %s are both called %s: give distinct instances, each with its own @@SERVERNAME",
					earlier.Address, s.Address, s.name)
			}
		}
		problems = append(problems, r.do(ctx, r.requireSysadmin(s), r.requireScratch(s)))
	}
	return errors.Join(problems...)
}

// awaitLogin waits for an instance that is still starting, as a new container is.
func (r *run) awaitLogin(s *server) step {
	const maxRefusals, refusalDelaySeconds = 3, 5
	refusals := 0
	return r.await("connect to "+s.Address, func(ctx context.Context) error {
		err := s.readProperties(ctx)
		if refusal := sqlserver.Refusal(err); refusal != "" && sqlserver.ClassOf(err) != sqlserver.ClassRetry {
			// A container refuses logins briefly while it sets the sa password, but many more attempts could lock the login.
			refusals++
			if refusals < maxRefusals {
				return errors.Join(err, sleepStep(r.seconds(refusalDelaySeconds))(ctx))
			}
			return finalError{fmt.Errorf("%s\n%s", refusal, loginAdvice)}
		}
		return err
	})
}

func (r *run) requireSysadmin(s *server) step {
	return func(ctx context.Context) error {
		me, err := s.queryRow(ctx, tsql.Me())
		if err == nil && asInt(me["is_sysadmin"]) != 1 {
			return fmt.Errorf("login %s is not sysadmin on %s: give one that is with --user", me["login_name"], s.name)
		}
		return err
	}
}

func (r *run) requireScratch(s *server) step {
	return func(ctx context.Context) error {
		inv, err := s.readInventory(ctx)
		if err != nil {
			return fmt.Errorf("list what %s holds: %w", s.name, err)
		}
		s.endpointName = ownEndpoint
		foreignEndpoint := inv.endpoint != "" && inv.endpoint != ownEndpoint
		switch {
		case len(inv.foreign) > 0:
			return fmt.Errorf("%s (%s) holds %s: the checks kill instances, so use one that holds nothing",
				s.name, s.Address, strings.Join(inv.foreign, ", "))
		case foreignEndpoint && !r.ExistingEndpoints:
			return fmt.Errorf("%s (%s) has the mirroring endpoint %s: drop it, or pass --existing-endpoints to let the "+
				"checks stop and start it", s.name, s.Address, tsql.Name(inv.endpoint))
		case !foreignEndpoint && r.ExistingEndpoints:
			return fmt.Errorf("%s (%s) has no mirroring endpoint: omit --existing-endpoints", s.name, s.Address)
		case foreignEndpoint:
			s.endpointName = inv.endpoint
		}
		return nil
	}
}
