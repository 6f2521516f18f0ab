package wire

// Outbox holds the newest message that waits to be sent or handled; an older one is dropped for it.
type Outbox[T any] chan T

// NewOutbox returns an empty Outbox.
func NewOutbox[T any]() Outbox[T] { return make(Outbox[T], 1) }

// Put never waits: the box is emptied and filled until it holds v.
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
