package conformance

import (
	"context"
	"crypto/rand"
	"net"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// newPassword returns a random password that meets SQL Server's complexity rule.
func newPassword() string { return "Wc9-" + rand.Text() }

// createEndpoints gives every instance a mirroring endpoint that the others can log in to with their certificates.
func (r *run) createEndpoints(ctx context.Context) error {
	peers := numberedNames("peer", len(r.servers))
	var steps []step
	for i, s := range r.servers {
		for _, peer := range slices.Delete(slices.Clone(peers), i, i+1) {
			steps = append(steps, s.admin(tsql.CreateLogin(peer, newPassword(), nil), tsql.CreateUser(peer)))
		}
		steps = append(steps, s.ensureMasterKey, s.createEndpoint)
	}
	for i, s := range r.servers {
		steps = append(steps, r.grantEndpoints(s, peers[i]))
	}
	return r.do(ctx, steps...)
}

func (s *server) ensureMasterKey(ctx context.Context) error {
	keys, err := s.client().Admin(ctx, tsql.MasterKey())
	if err != nil || len(keys) > 0 {
		return err
	}
	return s.admin(tsql.CreateLogin(masterKeyMarker, newPassword(), nil), tsql.CreateMasterKey(newPassword()))(ctx)
}

func (s *server) createEndpoint(ctx context.Context) error {
	_, port, err := net.SplitHostPort(s.Endpoint)
	if err != nil {
		return err
	}
	role := tsql.RoleAll
	if s.engineEdition == tsql.EditionExpress {
		role = tsql.RoleWitness
	}
	return s.admin(tsql.CreateCertificate(ownCertificate),
		tsql.CreateEndpoint(ownEndpoint, asInt(port), role, ownCertificate))(ctx)
}

// grantEndpoints lets s connect to the other instances' endpoints as login.
func (r *run) grantEndpoints(s *server, login string) step {
	return func(ctx context.Context) error {
		row, err := s.queryRow(ctx, tsql.ExportCertificate(ownCertificate))
		if err != nil {
			return err
		}
		certificate, err := tsql.Bytes(row["encoded"])
		if err != nil {
			return err
		}
		for _, other := range r.servers {
			if other == s {
				continue
			}
			grant := other.admin(tsql.ImportCertificate(login, login, certificate), tsql.GrantConnect(ownEndpoint, login))
			if err := grant(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}
