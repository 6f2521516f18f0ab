package raftstore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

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
			if r, err = t.probeOnce(to); err == nil || ctx.Err() != nil || t.IsShutdown() || cannotConnect(err) {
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

func (t *transport) probeOnce(to Server) (report, error) {
	id, address := raft.ServerID(to.ID), raft.ServerAddress(to.Address)
	request := &raft.RequestPreVoteRequest{RPCHeader: t.rpcHeader()}
	request.Addr = t.labelFor(id, 0).appendTo(request.Addr)
	var response raft.RequestPreVoteResponse
	if err := t.NetworkTransport.RequestPreVote(id, address, request, &response); err != nil {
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
