package lab

import (
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestReplacedMirrorThatLives freezes a mirror's host, replaces it and resumes it. The old mirror must not
// acknowledge commits in the new one's name, or the pair would be armed with an empty mirror.
func TestReplacedMirrorThatLives(t *testing.T) {
	t.Parallel()
	l, ctx := startLab(t, Spec{Options: Options{Engine: "postgres", Namespaces: true}}), t.Context()
	primary, former := l.Pair.Hosts[0], l.Pair.Hosts[1]
	next, err := l.NewHost("db3")
	must(t, err)
	l.Pair.replicas = &[]*Host{next} // so that it has a writer
	clients := startWriters(t, l)

	former.Freeze()
	await(t, "a primary without a mirror", func() bool {
		p, _ := l.Get(ctx, PairName)
		return p.GetRight() == witnessv1.Right_RIGHT_SOLE
	})
	must(t, l.Command(ctx, "pair", "replace-mirror", PairName, "--host", next.Name+"=db"))
	former.Thaw()
	if testenv.Eventually(ctx, 8*time.Second, func() bool {
		p, err := l.Get(ctx, PairName)
		return err == nil && p.GetRight() != witnessv1.Right_RIGHT_SOLE
	}) {
		t.Fatal("the pair is armed, and the new mirror has never run")
	}

	must(t, next.Start())
	awaitHealthy(t, l)
	before := len(clients.Answers())
	await(t, "commits with the new mirror", func() bool { return len(clients.Answers()) >= before+20 })
	cut := time.Now()
	primary.Kill()
	if at, err := clients.WaitCommit(ctx, next, cut); err != nil || at.Sub(cut) > 20*time.Second {
		t.Errorf("the new mirror has not taken over within 20 s: %v", err)
	}
	must(t, clients.Check(ctx, next).Err())
}
