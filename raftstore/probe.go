package raftstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A probe requests a node's identity. It is a pre-vote request in term 0, which has no effect in raft v1.8.0, so
// a node of an older release also responds, with its name and term. A node of this release appends a report.

// report is a node's answer to a probe.
type report struct {
	identity
	// Claimed is true if an existing group has called the node since it started with an empty directory.
	Claimed bool `json:"claimed,omitempty"`
	// Links are the results of the node's last checks of other nodes, by name.
	Links map[string]link `json:"links,omitempty"`

	term uint64
}

const reportMark = "|report1|"

// oldRelease reports whether the node runs a release without identities.
func (r report) oldRelease() bool { return r.Directory == "" }

// isBlank reports whether the node has never been part of a working group. Older releases write term 1 at their first
// start, and the first election is in term 2; their term 0 may also stand for a refused pre-vote (see breakPreVoteTie).
func (r report) isBlank() bool {
	return r.Group == "" && !r.catchingUp() && !r.Claimed && (r.Empty || r.term == 1)
}

func (t *transport) answerProbe(rpc raft.RPC) {
	node := t.raft.Load()
	if node == nil {
		rpc.Respond(nil, errStarting)
		return
	}
	term := node.CurrentTerm() // before the identity, which is written first when the node joins a group
	id := t.identity.get()
	own := report{identity: id, Claimed: t.claimed.Load()}
	if links := t.links.Load(); links != nil {
		own.Links = *links
	}
	text, err := json.Marshal(own)
	header := t.rpcHeader()
	header.Addr = append(append(header.Addr, reportMark...), text...)
	rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: term}, err)
}

func (t *transport) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.id), Addr: []byte(t.LocalAddr())}
}

// probe asks the node at an address for its report.
func (t *transport) probe(ctx context.Context, to Server) (report, error) {
	if ctx.Err() != nil {
		return report{}, context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*t.timing.RPC) // one to connect, one for the answer
	defer cancel()
	if !t.beginWork() {
		return report{}, ErrClosed
	}
	var r report
	failed := make(chan error, 1)
	go func() { // raft's transport takes no context
		defer t.handling.Done()
		var err error
		// A pooled connection may be to a process that has exited: each failure uses up one of them.
		for range maxConns + 1 {
			r, err = t.probeOnce(t.NetworkTransport, to)
			if err == nil || ctx.Err() != nil || t.IsShutdown() || cannotConnect(err) {
				break
			}
		}
		failed <- err
	}()
	select {
	case err := <-failed:
		return r, err
	case <-ctx.Done():
		return report{}, context.Cause(ctx)
	}
}

func cannotConnect(err error) bool {
	_, dial := errors.AsType[dialError](err)
	return dial || errors.Is(err, errWrongNode)
}

func (t *transport) probeOnce(via *raft.NetworkTransport, to Server) (report, error) {
	id := raft.ServerID(to.ID)
	address := raft.ServerAddress(to.Address)
	request := &raft.RequestPreVoteRequest{RPCHeader: t.rpcHeader()}
	request.Addr = t.labelFor(id, 0).appendTo(request.Addr)
	var response raft.RequestPreVoteResponse
	if err := via.RequestPreVote(id, address, request, &response); err != nil {
		return report{}, err
	}
	if err := checkResponder(id, address, response.RPCHeader); err != nil {
		return report{}, err
	}
	r := report{term: response.Term}
	if _, text, found := bytes.Cut(response.Addr, []byte(reportMark)); found {
		if err := json.Unmarshal(text, &r); err != nil {
			return report{}, fmt.Errorf("read the report of node %s: %w", to.ID, err)
		}
	}
	return r, nil
}

// probeAll returns the reports of the nodes that answer, by name.
func (t *transport) probeAll(ctx context.Context, nodes []Server) map[string]report {
	reports := make(map[string]report)
	var mu sync.Mutex
	var probes sync.WaitGroup
	for _, node := range nodes {
		probes.Go(func() {
			if r, err := t.probe(ctx, node); err == nil {
				mu.Lock()
				defer mu.Unlock()
				reports[node.ID] = r
			}
		})
	}
	probes.Wait()
	return reports
}

// ProbeNewConnection probes a node over a connection of its own, with the timeouts of a vote. stream is the layer that
// the store was opened with. Only the answer shows that the node has accepted this one's certificate.
func (s *Store) ProbeNewConnection(ctx context.Context, stream StreamLayer, to Server) error {
	raw, err := stream.Dial(to.Address, s.timing.RPC)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	conn := &probeConn{Conn: raw}
	via := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: singleConn{conn, make(chan struct{})}, Logger: hclog.NewNullLogger(), Timeout: s.timing.RPC,
	})
	defer via.Close()
	if _, err := s.network.probeOnce(via, to); err != nil {
		return cmp.Or(conn.readErr, err)
	}
	return nil
}

// probeConn keeps the error of the last read, which raft's decoder reduces to a text.
type probeConn struct {
	net.Conn
	readErr error
}

func (c *probeConn) Read(p []byte) (n int, err error) {
	n, c.readErr = c.Conn.Read(p)
	return n, c.readErr
}

// singleConn is a stream layer that has one outgoing connection, and accepts none.
type singleConn struct {
	conn   net.Conn
	closed chan struct{}
}

func (l singleConn) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) { return l.conn, nil }

func (l singleConn) Addr() net.Addr { return l.conn.LocalAddr() }

func (l singleConn) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l singleConn) Close() error {
	close(l.closed)
	return nil
}
