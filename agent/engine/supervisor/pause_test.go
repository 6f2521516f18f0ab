package supervisor_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

func TestPauseEndsByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p supervisor.Pause
		before := p.Left()
		p.Begin()
		during := p.Left()
		time.Sleep(time.Second)
		if after := p.Left(); before != 0 || during <= 0 || after != 0 {
			t.Errorf("left before %v, during %v, a second later %v", before, during, after)
		}
	})
}
