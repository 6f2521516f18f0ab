package client_test

import (
	"context"
	"errors"
	"fmt"
	"log" //nolint:depguard // examples stop with log.Fatal, as those of the standard library do
	"os"
	"strings"

	"github.com/witnessd/witnessd/client"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// connect reads the same environment variables as witnessctl.
func connect() *client.Client {
	c, err := client.New(client.Config{
		Endpoints: strings.Split(os.Getenv("WITNESS_ENDPOINTS"), ","),
		CertDir:   os.Getenv("WITNESS_TLS"),
	})
	if err != nil {
		log.Fatal(err)
	}
	return c
}

func Example() {
	c, err := client.New(client.Config{
		Endpoints: strings.Split(os.Getenv("WITNESS_ENDPOINTS"), ","), // w1:7401,w2:7401,w3:7401
		CertDir:   os.Getenv("WITNESS_TLS"),                           // holds tls.crt, tls.key and ca.crt
	})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	response, err := c.Admin().ListPairs(context.Background(), &witnessv1.ListPairsRequest{})
	if err != nil {
		log.Fatal(err)
	}
	for _, pair := range response.GetPairs() {
		fmt.Println(pair.GetName(), "has primary", pair.GetPrimary())
	}
	// Output: sales has primary db1
}

func ExampleRefusalError() {
	c := connect()
	defer c.Close()

	_, err := c.Admin().GetPair(context.Background(), &witnessv1.GetPairRequest{Pair: "slaes"})
	if client.ReasonOf(err) == witnessv1.Reason_REASON_UNKNOWN_PAIR {
		fmt.Println("no such pair")
	}
	if refusal, ok := errors.AsType[*client.RefusalError](err); ok {
		fmt.Println(refusal.Remedy)
	}
	// Output:
	// no such pair
	// see witnessctl pair list
}

// A switchover that names the epoch that was read can succeed only once, so it is safe to send it again.
func ExampleClient_WaitProcedure() {
	c := connect()
	defer c.Close()
	ctx := context.Background()

	current, err := c.Admin().GetPair(ctx, &witnessv1.GetPairRequest{Pair: "sales"})
	if err != nil {
		log.Fatal(err)
	}
	started, err := c.Admin().Switchover(ctx, &witnessv1.SwitchoverRequest{
		Pair: "sales", ExpectedEpoch: current.GetPair().GetEpoch(), Reason: "kernel update",
	}, client.Idempotent())
	if err != nil {
		log.Fatal(err)
	}
	outcome, err := c.WaitProcedure(ctx, started.GetProcedure())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("done:", outcome.GetDone())
	// Output: done: true
}

func ExampleClient_WatchEvents() {
	c := connect()
	defer c.Close()

	request := &witnessv1.WatchEventsRequest{Pair: "sales", After: new(uint64(0))}
	for event, err := range c.WatchEvents(context.Background(), request) {
		if err != nil {
			log.Print(err)
			continue // the loop ends by itself after an error that is final
		}
		if client.KindOf(event) == witnessv1.EventKind_EVENT_KIND_PROMOTED {
			fmt.Println(event.GetHost(), "was promoted")
			break
		}
	}
	// Output: db1 was promoted
}

func ExampleClient_WatchPairs() {
	c := connect()
	defer c.Close()

	for pairs, err := range c.WatchPairs(context.Background(), &witnessv1.WatchPairsRequest{Pair: "sales"}) {
		if err != nil {
			log.Fatal(err)
		}
		if len(pairs) == 1 && pairs[0].GetFailoverReady() {
			fmt.Println("sales is ready to fail over")
			break
		}
	}
	// Output: sales is ready to fail over
}
