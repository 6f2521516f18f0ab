package connlimit

import "runtime"

// Occupy holds all CPU slots until the returned function is called.
func (l *Listener) Occupy() (free func()) {
	for range cap(l.cpus) {
		l.cpus <- struct{}{}
	}
	return func() {
		for range cap(l.cpus) {
			<-l.cpus
		}
	}
}

// ServedAtOnce is the limit on concurrent handshakes.
func ServedAtOnce() int { return handshakesPerCPU * runtime.GOMAXPROCS(0) }
