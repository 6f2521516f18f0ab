package raftstore_test

import (
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

// slowLayer receives 16 KiB a second on each connection.
type slowLayer struct{ raftstore.StreamLayer }

func (l slowLayer) Accept() (net.Conn, error) {
	c, err := l.StreamLayer.Accept()
	return slowConn{c}, err
}

type slowConn struct{ net.Conn }

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 4<<10)])
	time.Sleep(time.Duration(n) * time.Second / (16 << 10))
	return n, err
}

func TestCatchUpOnSlowLink(t *testing.T) {
	for name, snapshot := range map[string]bool{"entries": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newSupervisedGroup(t, func(o *raftstore.Options) { o.TrailingLogs = 1 }, "a", "b", "c")
				g.awaitAllVoters()
				l := g.awaitLeader()
				f := g.followersOf(l)[0]
				g.stopNode(f.id)
				entries := slices.Repeat([]string{strings.Repeat("x", 64<<10)}, 24) // more than the network buffers
				g.propose(l, entries...)
				if snapshot {
					if err := l.Snapshot(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				stream, err := g.network.Host(f.id).Stream(1)
				if err != nil {
					t.Fatal(err)
				}
				o := f.options
				f.machine = &listMachine{}
				o.Machine, o.Stream, o.Stores = f.machine, slowLayer{stream}, f.disk.Stores()
				if f.Store, err = raftstore.Open(o); err != nil {
					t.Fatal(err)
				}
				time.Sleep(90 * time.Second) // the transfer takes 96
				g.awaitSettled(entries, f)
				g.waitUntil(func() bool {
					s := l.Status()
					return !slices.ContainsFunc(s.Peers, func(p raftstore.Peer) bool { return p.Match != s.Last })
				}, func() string { return "the leader has not seen it catch up" })
				g.stopNode(f.id)
				time.Sleep(time.Second) // a read that sleeps
			})
		})
	}
}
