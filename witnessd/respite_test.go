package witnessd

import (
	"context"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
)

func TestRespiteEnds(t *testing.T) {
	const usual = 70
	defer debug.SetGCPercent(debug.SetGCPercent(usual))
	virtualtime.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		r := newRespite()
		elected := make(chan struct{})
		var crowd atomic.Bool
		go r.keep(ctx, func() <-chan struct{} { return elected }, crowd.Load)
		after := func(what string, while time.Duration, want int) {
			time.Sleep(while)
			synctest.Wait()
			if got := debug.SetGCPercent(want); got != want {
				t.Errorf("%s: GOGC is %d, want %d", what, got, want)
			}
		}
		after("at first", time.Hour, usual)
		for range 3 {
			r.ask()
			after("while it is asked for", respiteTime*3/4, respiteGOGC*usual)
		}
		after("later", respiteTime/2, usual)
		elected <- struct{}{}
		after("a new leader of few hosts", 0, usual)
		crowd.Store(true)
		elected <- struct{}{}
		after("a new leader of a crowd", 0, respiteGOGC*usual)
		stop()
		after("when the node has stopped", 0, usual)
	})
}
