package transport

// Outbox is a queue of one message, in which a newer message replaces an older one.
type Outbox[T any] chan T

// NewOutbox returns an empty Outbox.
func NewOutbox[T any]() Outbox[T] { return make(Outbox[T], 1) }

// Put replaces any queued message with v. It never blocks.
func (o Outbox[T]) Put(v T) {
	for {
		select {
		case o <- v:
			return
		default:
		}
		select {
		case <-o:
		default:
		}
	}
}
