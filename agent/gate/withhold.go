package gate

import "github.com/witnessd/witnessd/agent/hold"

// SetAnswers withholds, delivers or discards what the local database sends to clients (rule R30). It does not block.
// Withheld answers end with their route. Discarding them ends the route too, until the next call of Route.
func (g *Gate) SetAnswers(answers hold.Answers) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.active
	if w == nil || !w.local || w.isWithheld() == (answers == hold.AnswersWithheld) {
		return
	}
	switch answers {
	case hold.AnswersWithheld:
		delivered := make(chan struct{})
		w.withheld.Store(&delivered)
	case hold.AnswersDelivered:
		close(*w.withheld.Swap(nil))
		for _, c := range g.carriers {
			c.resumeRelays()
		}
	case hold.AnswersDiscarded:
		g.switchRouteLocked(nil)
	}
}

func (w *activeRoute) isWithheld() bool { return w.withheld.Load() != nil }

// awaitDelivery waits while answers are withheld. It returns false if the relay is reset first.
func (t *copyRelay) awaitDelivery() bool {
	delivered := t.route.withheld.Load()
	if delivered == nil {
		return true
	}
	select {
	case <-*delivered:
		return true
	case <-t.wasReset:
		return false
	}
}
