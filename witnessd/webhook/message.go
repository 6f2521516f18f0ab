package webhook

import (
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// message is one webhook payload. Retries differ only in the timestamp and signature headers.
type message struct {
	id   string
	kind string
	at   int64 // time of the event, in Unix milliseconds
	body []byte
}

// envelope is the body.
type envelope struct {
	Type      string `json:"type"`
	Timestamp string `json:"timestamp"`
	Data      any    `json:"data"`
}

// eventData is an event in the format of `witnessctl events -o json`.
type eventData struct {
	Sequence  string `json:"sequence"`
	At        string `json:"at"`
	Kind      string `json:"kind"`
	Pair      string `json:"pair"`
	PairName  string `json:"pair_name"`
	Revision  string `json:"revision"`
	Epoch     string `json:"epoch"`
	Host      string `json:"host"`
	Procedure string `json:"procedure"`
	Cause     string `json:"cause"`
	By        string `json:"by"`
	Call      string `json:"call"`
	From      string `json:"from"`
	Request   string `json:"request"`
	BasedOn   string `json:"based_on"`
	Outcome   string `json:"outcome"`
	Hash      []byte `json:"hash"`

	ProcedureKind string `json:"procedure_kind,omitempty"`
	Reason        string `json:"reason,omitempty"`
}

// Missed is the type of the message that reports events pruned from the history before delivery.
const Missed = "missed"

// missedData is the sequence range of missed events. It covers all pairs and kinds, regardless of the webhook's
// filters.
type missedData struct {
	Webhook string `json:"webhook"`
	Count   string `json:"count"`
	First   string `json:"first_sequence"`
	Last    string `json:"last_sequence"`
}

// newEventMessage builds an event's message. The id is the same on every node and attempt. It includes the event's
// time, because sequence numbers are reused after a restore.
func newEventMessage(e ledger.Event) message {
	f := e.Fact
	kindName := ""
	if kind := f.ProcedureKind; kind != 0 {
		kindName = witnessv1.ProcedureKind(kind).String()
	}
	return newMessage(fmt.Sprintf("evt_%d_%d", e.Sequence, e.At), string(f.Kind), e.At, eventData{
		Sequence: formatUint(e.Sequence), At: formatTimestamp(e.At), Kind: string(f.Kind), Pair: string(f.Pair),
		PairName: f.PairName, Revision: formatUint(uint64(f.Revision)), Epoch: formatUint(uint64(f.Epoch)),
		Host: string(f.Host), Procedure: f.Procedure, Cause: f.Cause, By: f.By,
		Call: e.Asked.Call, From: e.Asked.From, Request: e.Asked.Request, BasedOn: formatUint(uint64(e.Asked.BasedOn)),
		Outcome: e.Asked.Outcome, Hash: e.HashBytes(), ProcedureKind: kindName, Reason: string(f.Reason),
	})
}

// newMissedMessage builds the message for a gap in the history before next.
func newMissedMessage(webhook string, first uint64, next ledger.Event) message {
	last := next.Sequence - 1
	return newMessage(fmt.Sprintf("missed_%d_%d_%d", first, last, next.At), Missed, next.At, missedData{
		Webhook: webhook, Count: formatUint(last - first + 1), First: formatUint(first), Last: formatUint(last),
	})
}

func newMessage(id, kind string, at int64, data any) message {
	body, err := json.Marshal(envelope{Type: kind, Timestamp: formatTimestamp(at), Data: data})
	if err != nil {
		panic(fmt.Sprintf("webhook: write message %s: %v", id, err)) // it is made of strings
	}
	return message{id: id, kind: kind, at: at, body: body}
}

func formatUint(n uint64) string { return strconv.FormatUint(n, 10) }

// formatTimestamp formats Unix milliseconds like protojson, with a fraction only if it is not zero.
func formatTimestamp(ms int64) string {
	t := time.UnixMilli(ms).UTC()
	if ms%1000 == 0 {
		return t.Format("2006-01-02T15:04:05Z")
	}
	return t.Format("2006-01-02T15:04:05.000Z")
}
