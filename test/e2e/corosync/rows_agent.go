package main

import (
	"encoding/binary"
	"io"
	"math"
	"time"

	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
)

func listAgentRows() []row {
	return []row{{
		name: "agent-restarted", modes: witnessModes,
		text: "The last node's agent is restarted five times. The connection, quorum and the resource stay.",
		run:  repeatOnSurvivor(func(l *lab) { l.systemctl(l.c2, "restart", host.Agent) }),
	}, {
		name: "agent-killed", modes: witnessModes,
		text: "The same, but it is killed.",
		run:  repeatOnSurvivor(func(l *lab) { l.killUnit(l.c2, host.Agent) }),
	}, {
		name: "agent-without-witness", modes: []mode{manual},
		text: "The same while the whole witness is down.",
		run: repeatOnSurvivor(func(l *lab) {
			l.killWitness()
			l.killUnit(l.c2, host.Agent)
		}),
	}, {
		name: "agent-stopped", modes: witnessModes, run: interruptUnit(host.Agent),
		text: "The last node's agent is stopped and then started, which closes the connection. Quorum returns.",
	}, {
		name: "qdevice-restarted", modes: witnessModes, run: interruptUnit(host.Qdevice),
		text: "The last node's qdevice is restarted. Quorum returns.",
	}, {
		name: "malformed", modes: witnessModes,
		text: "The last node's agent gets 300 connections with malformed messages. qdevice's connection and quorum stay.",
		run: func(l *lab) {
			l.leaveOneNode()
			l.expectConnection(l.c2, func() {
				for range 300 {
					l.sendMalformed(l.c2)
				}
				l.observe(leaseWait)
			})
		},
	}}
}

func repeatOnSurvivor(fault func(*lab)) func(*lab) {
	return func(l *lab) {
		l.expectSurvivor(func() {
			for range 5 {
				fault(l)
				l.observe(2*time.Second + l.drawDelay(2*time.Second))
			}
			l.observe(leaseWait)
		})
	}
}

func interruptUnit(unit string) func(*lab) {
	return func(l *lab) {
		l.leaveOneNode()
		l.measureOutage(func() {
			l.systemctl(l.c2, "stop", unit)
			l.systemctl(l.c2, "start", unit)
			l.observe(leaseWait)
			l.awaitHolder(l.c2)
		})
	}
}

// sendMalformed sends a host's agent a message of random type and content, whose length may be wrong. Half of the time
// a valid preinit message comes first.
func (l *lab) sendMalformed(h *host.Host) {
	const preinit = "\x00\x00\x00\x00\x00\x0f" + "\x00\x00\x00\x04\x00\x00\x00\x01" + "\x00\x01\x00\x03" + clusterName
	size := l.random.Uint32N(64)
	message := []byte(pick(l, "", preinit))
	message = binary.BigEndian.AppendUint16(message, uint16(l.random.UintN(20)))
	message = binary.BigEndian.AppendUint32(message, pick(l, size, size, size+1, size/2, math.MaxUint32))
	for range size {
		message = append(message, pick(l, 0, byte(l.random.UintN(24))))
	}
	conn, err := h.Dial(l.ctx, "tcp", "127.0.0.1:"+agentPort)
	l.check(err)
	defer conn.Close()
	l.check(conn.SetDeadline(time.Now().Add(50 * time.Millisecond)))
	// The agent may close the connection at any point, or wait for the rest.
	_, _ = conn.Write(message)
	_, _ = io.Copy(io.Discard, conn)
}
