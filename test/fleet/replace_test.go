package fleet

import (
	"context"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestReplacedMirrorThatLives freezes a mirror's host, replaces it and resumes it. The old mirror must not
// acknowledge commits in the new one's name, or the pair would be armed with an empty mirror.
func TestReplacedMirrorThatLives(t *testing.T) {
	t.Parallel()
	requireRoot(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	f, err := Start(ctx, Options{Engine: "postgres", Pairs: []string{"p"}, Namespaces: true, Log: t.Output()})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	p := f.Pairs[0]
	if _, err := f.WaitArmed(ctx, 3*time.Minute); err != nil {
		t.Fatal(err)
	}
	primary, former, err := p.Primary()
	if err != nil {
		t.Fatal(err)
	}
	before, err := p.Run(ctx, primary, p.PerHostWriters())
	if err != nil {
		t.Fatal(err)
	}
	defer before.Stop()

	former.Freeze()
	awaitRight(ctx, t, f, witnessv1.Right_RIGHT_SOLE)
	next, err := f.NewHost("p-c")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := f.Ctl(ctx, "pair", "replace-mirror", "p", "--host", next.Name+"=db"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	former.Thaw()
	for end := time.Now().Add(8 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if got, err := f.Get(ctx, "p"); err == nil && got.GetRight() != witnessv1.Right_RIGHT_SOLE {
			t.Fatalf("right %v, and the new mirror has never run", got.GetRight())
		}
	}

	if err := next.Start(); err != nil {
		t.Fatal(err)
	}
	p.Hosts = [2]*Host{primary, next}
	took, err := f.WaitArmed(ctx, 3*time.Minute)
	if err != nil {
		t.Fatalf("%v\n%s", err, next.Logs(20))
	}
	t.Logf("armed with the new mirror after %v", took)
	after, err := p.Run(ctx, primary, p.PerHostWriters())
	if err != nil {
		t.Fatal(err)
	}
	defer after.Stop()
	time.Sleep(time.Second)
	cut := time.Now()
	primary.Kill()
	for {
		if at, ok := after.FirstOn(next.Name, cut); ok {
			t.Logf("the new mirror serves after %v", at.Sub(cut))
			break
		}
		if time.Since(cut) > 20*time.Second {
			t.Fatalf("the new mirror does not take over\n%s", next.Logs(20))
		}
		time.Sleep(50 * time.Millisecond)
	}
	before.Stop()
	after.Stop()
	for _, w := range []*Clients{before, after} {
		lost, err := w.Lost(ctx, next)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%d commits were acknowledged, %d of them are lost", len(w.Answers()), lost)
		if lost > 0 || len(w.Answers()) < 20 {
			t.Errorf("%d of %d acknowledged commits are lost", lost, len(w.Answers()))
		}
	}
}

// awaitRight waits until the pair has the given write right.
func awaitRight(ctx context.Context, t *testing.T, f *Fleet, want witnessv1.Right) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		got, err := f.Get(ctx, "p")
		if err == nil && got.GetRight() == want {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("right %v after 20 s, want %v (%v)", got.GetRight(), want, err)
		}
	}
}
