package clock

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// timerfd is a kernel timer on CLOCK_BOOTTIME (timerfd_create(2)).
type timerfd[T Instant] struct {
	fd    int
	file  *os.File // wraps fd, so that waiting uses Go's poller instead of a thread
	rings chan time.Time
}

// NewAlarm returns an alarm on the [Boot] clock.
func NewAlarm[T Instant]() Alarm[T] {
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return Polling(Boot[T])
	}
	t := &timerfd[T]{fd: fd, file: os.NewFile(uintptr(fd), "timerfd"), rings: make(chan time.Time, 1)}
	go t.wait()
	return t
}

func (t *timerfd[T]) wait() {
	var times [8]byte
	for {
		if _, err := t.file.Read(times[:]); err != nil {
			return // closed by Stop
		}
		select {
		case t.rings <- time.Time{}:
		default:
		}
	}
}

func (t *timerfd[T]) Set(at T) {
	at = max(at, 1) // 0 would disarm the timer
	value := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(at))}
	if err := unix.TimerfdSettime(t.fd, unix.TFD_TIMER_ABSTIME, &value, nil); err != nil {
		panic("clock: set the kernel timer: " + err.Error())
	}
}

func (t *timerfd[T]) Rings() <-chan time.Time { return t.rings }
func (t *timerfd[T]) Stop()                   { _ = t.file.Close() }
