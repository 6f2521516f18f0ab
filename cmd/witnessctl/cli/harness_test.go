package cli

import (
	"google.golang.org/grpc/credentials/insecure"

	"bytes"
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// harness runs witnessctl against a fake three-node witness, in virtual time.
type harness struct {
	*nodetest.Witness
	t        *testing.T
	system   environment
	ctx      context.Context
	env      map[string]string
	out, err *syncBuffer
	code     int
	took     time.Duration
}

// withHarness runs a test with a harness. By default no stream is a terminal.
func withHarness(t *testing.T, f func(c *harness)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &harness{Witness: nodetest.New(t, "w1:7401", "w2:7401", "w3:7401"), t: t, ctx: t.Context(),
			out: &syncBuffer{}, err: &syncBuffer{}, env: map[string]string{"WITNESS_ENDPOINTS": "w1:7401,w2:7401,w3:7401"}}
		c.system = environment{
			credentials: insecure.NewCredentials(), // the network is in memory
			in:          strings.NewReader(""), out: c.out, err: c.err, size: func() (int, int) { return 100, 24 },
			getenv: func(name string) string { return c.env[name] }, by: "ann@desk", zone: time.UTC, dial: c.Dial,
			ignoreBrokenPipe: func() func() { return func() {} },
		}
		f(c)
	})
}

// useTerminal makes all streams terminals, and types a line.
func (c *harness) useTerminal(typed string) {
	c.system.in = strings.NewReader(typed + "\n")
	c.system.inTerminal, c.system.outTerminal, c.system.errTerminal = true, true, true
}

// run runs a command line and returns the exit code.
func (c *harness) run(line string) int {
	c.t.Helper()
	c.out.reset()
	c.err.reset()
	start := time.Now()
	c.code = execute(c.ctx, c.system, splitArgs(line))
	c.took = time.Since(start)
	return c.code
}

// splitArgs splits a command line; single quotes keep spaces.
func splitArgs(line string) []string {
	var list []string
	for i, part := range strings.Split(line, "'") {
		if i%2 == 1 {
			list = append(list, part)
		} else {
			list = append(list, strings.Fields(part)...)
		}
	}
	return list
}

// expect runs a command line and checks its exit code, and that stdout or stderr contains the texts.
func (c *harness) expect(line string, code int, texts ...string) {
	c.t.Helper()
	if got := c.run(line); got != code {
		c.t.Errorf("%s: exit code %d, want %d\n%s", line, got, code, c.allOutput())
	}
	for _, text := range texts {
		if !strings.Contains(c.allOutput(), text) {
			c.t.Errorf("%s: %q is not in what was printed:\n%s", line, text, c.allOutput())
		}
	}
}

// expectGolden runs a command line and compares its output and exit code with a golden file.
func (c *harness) expectGolden(name, line string) {
	c.t.Helper()
	code := c.run(line)
	var b strings.Builder
	b.WriteString("$ witnessctl " + line + "\n" + c.out.String())
	if text := c.err.String(); text != "" {
		b.WriteString("--- stderr\n" + text)
	}
	if code != 0 {
		b.WriteString("--- exit code " + exitWord(code) + "\n")
	}
	nodetest.Golden(c.t, name+".txt", b.String())
}

func exitWord(code int) string {
	for _, e := range exitCodes() {
		if e.code == code {
			return e.word
		}
	}
	return "without a meaning"
}

func (c *harness) allOutput() string {
	return c.out.String() + "--- stderr\n" + c.err.String()
}

// lastRequest returns the latest request to a method.
func (c *harness) lastRequest(method string) proto.Message {
	c.t.Helper()
	calls := c.Calls(method)
	if len(calls) == 0 {
		c.t.Fatalf("%s was not called", method)
	}
	return calls[len(calls)-1].Request
}

// setPair makes GetPair and ListPairs return p.
func (c *harness) setPair(p *witnessv1.Pair) {
	c.Say("GetPair", &witnessv1.GetPairResponse{Pair: p})
	c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{p}, AsOf: p.GetAsOf()})
}

// syncBuffer is an output buffer that is safe for concurrent use.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (p *syncBuffer) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.text.Write(b)
}

func (p *syncBuffer) String() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.text.String()
}

func (p *syncBuffer) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.text.Reset()
}
