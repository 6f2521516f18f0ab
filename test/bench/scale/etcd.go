//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/test/ports"
)

// maxLeases caps the number of etcd leases. Its clients do not back off, so with 10,000 some never get a lease.
const maxLeases = 1000

// compareEtcd puts the agents' load on etcd leases: one mutual TLS connection to the leader each, renewed at the
// same rate. It encodes the three calls itself, to keep etcd's client out of this module's dependencies.
func (b *bench) compareEtcd(ctx context.Context) error {
	program, err := exec.LookPath("etcd")
	if err != nil {
		fmt.Println("etcd: not installed, so there is nothing to compare with; apt-get install etcd-server")
		return nil
	}
	fmt.Println("only for comparison: the witness does not use etcd")
	if err := b.stopHosts(b.allHosts()); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	members, err := b.startMembers(ctx, program)
	defer func() {
		stop()
		for _, m := range members {
			_ = m.Wait()
		}
	}()
	if err != nil {
		return err
	}
	if err := b.keepAlive(ctx, members); err != nil {
		return fmt.Errorf("etcd: %w\n%s", err, members[0].log())
	}
	return nil
}

// member is one process of etcd.
type member struct {
	*exec.Cmd
	client string // address
	output string // file
}

func (m member) Pid() int { return m.Process.Pid }

func (m member) log() string {
	text, err := os.ReadFile(m.output)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-2000):])
}

// startMembers starts three members, which are killed when ctx ends. Peer traffic has no TLS, because etcd would
// require addresses in the certificates; lease renewals cause no peer traffic.
func (b *bench) startMembers(ctx context.Context, program string) ([]member, error) {
	free, err := ports.Several(6)
	if err != nil {
		return nil, err
	}
	files, err := b.fleet.Files(identity.Node, "etcd")
	if err != nil {
		return nil, err
	}
	var cluster []string
	for i := range 3 {
		cluster = append(cluster, fmt.Sprintf("e%d=http://%s", i, free[i]))
	}
	var members []member
	for i := range 3 {
		name, peer, client := fmt.Sprintf("e%d", i), "http://"+free[i], "https://"+free[3+i]
		dir := filepath.Join(b.fleet.Dir(), name) // removed with the fleet
		m := member{client: free[3+i], output: dir + ".log"}
		m.Cmd = exec.CommandContext(ctx, program, "--name", name, "--data-dir", dir,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--initial-cluster", strings.Join(cluster, ","), "--logger", "zap", "--log-outputs", m.output,
			"--cert-file", files.Cert, "--key-file", files.Key, "--trusted-ca-file", files.CA, "--client-cert-auth")
		if err := m.Start(); err != nil {
			return members, fmt.Errorf("start etcd: %w", err)
		}
		members = append(members, m)
	}
	return members, nil
}

// keepAlive measures the members without and with leases.
func (b *bench) keepAlive(ctx context.Context, members []member) error {
	leader, err := b.waitForEtcdLeader(ctx, members)
	if err != nil {
		return err
	}
	_ = clock.Sleep(ctx, 2*time.Second)
	begun, err := readUsage(members)
	if err != nil {
		return err
	}
	_ = clock.Sleep(ctx, b.idle)
	bare, err := readUsage(members)
	if err != nil {
		return err
	}

	var work sync.WaitGroup
	defer work.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var kept atomic.Int64
	specs := b.hosts[:min(len(b.hosts), maxLeases)]
	granted, failed := make(chan struct{}), make(chan error, len(specs))
	for _, g := range specs {
		work.Go(func() {
			if err := g.keepLease(ctx, leader.client, &kept, granted); err != nil && ctx.Err() == nil {
				failed <- err
			}
		})
	}
	for range specs {
		select {
		case <-granted:
		case err := <-failed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(b.timeout):
			return errors.New("not every lease was granted in time")
		}
	}
	_ = clock.Sleep(ctx, 5*time.Second)
	before, err := readUsage(members)
	if err != nil {
		return err
	}
	kept.Store(0)
	_ = clock.Sleep(ctx, min(b.steady, time.Minute))
	after, err := readUsage(members)
	if err != nil {
		return err
	}
	select {
	case err := <-failed:
		return err
	default:
	}
	n, wall := kept.Load(), after[0].at.Sub(before[0].at)
	cpu, memory := sumUsage(before, after)
	idle, empty := sumUsage(begun, bare)
	cpu -= time.Duration(float64(idle) * wall.Seconds() / bare[0].at.Sub(begun[0].at).Seconds())
	fmt.Printf("etcd for %.0f s: %.0f of %d leases kept alive a second\n", wall.Seconds(), float64(n)/wall.Seconds(),
		2*len(specs))
	fmt.Printf("  its members take %s\n  each time costs them %.0f µs beyond idling, and a lease %d KB\n",
		formatUsage(before, after), float64(cpu.Microseconds())/float64(max(1, n)), (memory-empty)/len(specs)>>10)
	return nil
}

// waitForEtcdLeader returns the first member that reports being the leader.
func (b *bench) waitForEtcdLeader(ctx context.Context, members []member) (member, error) {
	for end := time.Now().Add(b.timeout); time.Now().Before(end) && ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		for _, m := range members {
			conn, err := dialEtcd(m.client, b.hosts[0])
			if err != nil {
				return m, err
			}
			one, cancel := context.WithTimeout(ctx, time.Second)
			var status message
			err = conn.Invoke(one, "/etcdserverpb.Maintenance/Status", encodeVarints(), &status)
			cancel()
			_ = conn.Close()
			// StatusResponse: header = 1 with member_id = 2, leader = 4.
			_, header := status.decodeField(1)
			self, _ := header.decodeField(2)
			if leads, _ := status.decodeField(4); err == nil && leads != 0 && leads == self {
				return m, nil
			}
		}
	}
	return member{}, errors.New("etcd has no leader")
}

// keepLease acquires one lease and keeps it alive until ctx ends.
func (g HostSpec) keepLease(ctx context.Context, address string, kept *atomic.Int64, granted chan<- struct{}) error {
	conn, err := dialEtcd(address, g)
	if err != nil {
		return err
	}
	defer conn.Close()
	id := uint64(g.Number) + 1
	// LeaseGrantRequest: TTL = 1 in seconds, ID = 2. The time is that of the default profile's lease.
	if err := conn.Invoke(ctx, "/etcdserverpb.Lease/LeaseGrant", encodeVarints(3, id), new(message)); err != nil {
		return fmt.Errorf("grant a lease: %w", err)
	}
	granted <- struct{}{}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		"/etcdserverpb.Lease/LeaseKeepAlive")
	if err != nil {
		return err
	}
	for ticker := time.NewTicker(heartbeat); ; <-ticker.C {
		// LeaseKeepAliveRequest: ID = 1. Its response: TTL = 3, 0 if the lease has run out.
		var answer message
		if err := errors.Join(stream.SendMsg(encodeVarints(id)), stream.RecvMsg(&answer)); err != nil {
			return fmt.Errorf("keep a lease alive: %w", err)
		}
		if ttl, _ := answer.decodeField(3); ttl == 0 {
			return errors.New("a lease expired: the machine is too busy to keep so many alive")
		}
		kept.Add(1)
	}
}

func dialEtcd(address string, g HostSpec) (*grpc.ClientConn, error) {
	keeper, err := identity.Open(g.Files, identity.Host, nil)
	if err != nil {
		return nil, err
	}
	return grpc.NewClient("passthrough:///"+address, grpc.WithDefaultCallOptions(grpc.ForceCodec(rawCodec{})),
		grpc.WithTransportCredentials(keeper.Dialer(identity.Only(identity.Node))))
}

// message is an encoded protobuf message.
type message []byte

// encodeVarints returns a message with these values in fields 1, 2, and so on.
func encodeVarints(fields ...uint64) *message {
	var m message
	for i, n := range fields {
		m = protowire.AppendTag(m, protowire.Number(i+1), protowire.VarintType)
		m = protowire.AppendVarint(m, n)
	}
	return &m
}

// decodeField returns a field's number or nested message, or zero values if it is absent.
func (m message) decodeField(want protowire.Number) (number uint64, inner message) {
	for len(m) > 0 {
		n, kind, tag := protowire.ConsumeTag(m)
		if tag < 0 {
			return 0, nil
		}
		size := protowire.ConsumeFieldValue(n, kind, m[tag:])
		switch value := m[tag:]; {
		case size < 0:
			return 0, nil
		case n == want && kind == protowire.VarintType:
			number, _ = protowire.ConsumeVarint(value)
			return number, nil
		case n == want && kind == protowire.BytesType:
			inner, _ = protowire.ConsumeBytes(value)
			return 0, inner
		}
		m = m[tag+size:]
	}
	return 0, nil
}

// rawCodec passes encoded messages through gRPC.
type rawCodec struct{}

func (rawCodec) Name() string                       { return "proto" }
func (rawCodec) Marshal(v any) ([]byte, error)      { return *v.(*message), nil }
func (rawCodec) Unmarshal(data []byte, v any) error { *v.(*message) = slices.Clone(data); return nil }
