package admin

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

type eventRecorder struct {
	grpc.ServerStream
	sent []*witnessv1.WatchEventsResponse
}

func (r *eventRecorder) Send(m *witnessv1.WatchEventsResponse) error {
	r.sent = append(r.sent, m)
	return nil
}

// TestLargeBatchOfEventsIsSplit: a client that resumes after any of the messages misses nothing.
func TestLargeBatchOfEventsIsSplit(t *testing.T) {
	batch := &witnessv1.WatchEventsResponse{Missed: true, Through: 1005}
	request := strings.Repeat("x", 8<<10)
	for i := range uint64(1000) {
		batch.Events = append(batch.Events, &witnessv1.Event{Sequence: i + 1, Request: request})
	}
	var stream eventRecorder
	if err := sendEvents(&stream, batch); err != nil {
		t.Fatal(err)
	}
	var received uint64
	for i, m := range stream.sent {
		received += uint64(len(m.GetEvents()))
		through := received
		if received == 1000 {
			through = batch.GetThrough()
		}
		if proto.Size(m) > 4<<20 || m.GetThrough() != through || m.GetMissed() != (i == 0) {
			t.Errorf("message %d: %d bytes, through %d (want %d), missed %v", i, proto.Size(m), m.GetThrough(), through, m.GetMissed())
		}
	}
	if received != 1000 {
		t.Errorf("got %d events, want 1000", received)
	}
}
