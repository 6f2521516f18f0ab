package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestMain starts the node that the examples call: a fake behind real mutual TLS. test/e2e/api uses a real witness.
func TestMain(m *testing.M) {
	if err := runWithExampleNode(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runWithExampleNode(m *testing.M) error {
	dir, err := os.MkdirTemp("", "client")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	ca, err := authority.New("house", time.Now(), time.Hour)
	if err != nil {
		return err
	}
	node, errNode := issueCertificate(ca, dir, identity.Identity{Kind: identity.Node, Name: "w1"})
	user, errUser := issueCertificate(ca, dir, identity.Identity{Kind: identity.User, Name: "app", Role: identity.Operator})
	keeper, errOpen := identity.Open(node, identity.Node, nil)
	tcp, errListen := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(errNode, errUser, errOpen, errListen); err != nil {
		return err
	}
	listener, credentials := identitytest.WrapListener(tcp, keeper, nil)
	server := grpc.NewServer(credentials)
	witnessv1.RegisterAdminServiceServer(server, exampleNode{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	err = errors.Join(os.Setenv("WITNESS_ENDPOINTS", tcp.Addr().String()), os.Setenv("WITNESS_TLS", filepath.Dir(user.Cert)))
	if err == nil {
		m.Run()
	}
	return err
}

func issueCertificate(ca *authority.Authority, dir string, who identity.Identity) (identity.Files, error) {
	who.Witness, dir = ca.Witness(), filepath.Join(dir, who.Name)
	files := identity.Files{Cert: dir + "/tls.crt", Key: dir + "/tls.key", CA: dir + "/ca.crt"}
	key, err := authority.NewKey()
	if err != nil {
		return files, err
	}
	cert, errSign := ca.Sign(key.Public(), who, time.Now(), time.Hour)
	keyPEM, errKey := authority.KeyPEM(key)
	return files, errors.Join(errSign, errKey, os.Mkdir(dir, 0o700), os.WriteFile(files.Cert, cert, 0o600),
		os.WriteFile(files.Key, keyPEM, 0o600), os.WriteFile(files.CA, ca.CertPEM(), 0o600))
}

type exampleNode struct {
	witnessv1.UnimplementedAdminServiceServer
}

func (exampleNode) ListPairs(context.Context, *witnessv1.ListPairsRequest) (*witnessv1.ListPairsResponse, error) {
	return &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{nodetest.Pair("sales")}}, nil
}

func (exampleNode) GetPair(_ context.Context, r *witnessv1.GetPairRequest) (*witnessv1.GetPairResponse, error) {
	if r.GetPair() != "sales" {
		return nil, nodetest.Refusal(codes.NotFound, "UNKNOWN_PAIR", "there is no pair "+r.GetPair(), "see witnessctl pair list")
	}
	return &witnessv1.GetPairResponse{Pair: nodetest.Pair("sales")}, nil
}

func (exampleNode) Switchover(context.Context, *witnessv1.SwitchoverRequest) (*witnessv1.SwitchoverResponse, error) {
	return &witnessv1.SwitchoverResponse{Procedure: "p1"}, nil
}

func (exampleNode) WatchProcedure(_ *witnessv1.WatchProcedureRequest, s witnessv1.AdminService_WatchProcedureServer) error {
	return s.Send(&witnessv1.WatchProcedureResponse{State: &witnessv1.ProcedureState{Outcome: &witnessv1.Outcome{Done: true}}})
}

func (exampleNode) WatchEvents(_ *witnessv1.WatchEventsRequest, s witnessv1.AdminService_WatchEventsServer) error {
	return s.Send(&witnessv1.WatchEventsResponse{Events: []*witnessv1.Event{
		{Sequence: 1, Kind: "PROCEDURE_STARTED"}, {Sequence: 2, Kind: "PROMOTED", Host: "db1"},
	}})
}

func (exampleNode) WatchPairs(_ *witnessv1.WatchPairsRequest, s witnessv1.AdminService_WatchPairsServer) error {
	return s.Send(&witnessv1.WatchPairsResponse{Reset_: true, Complete: true, Pairs: []*witnessv1.Pair{nodetest.Pair("sales")}})
}
