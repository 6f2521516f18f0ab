package admission

import "runtime"

// Occupy takes all turns until the returned function is called.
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

// ServedAtOnce is how many handshakes go on at the same time.
func ServedAtOnce() int { return handshakesPerCPU * runtime.GOMAXPROCS(0) }
