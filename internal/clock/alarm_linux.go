package clock

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// timerfd is a timer of the kernel's on CLOCK_BOOTTIME (timerfd_create(2)).
type timerfd[T Instant] struct {
	fd    int
	file  *os.File // of fd, so that Go's poller waits for it and no thread does
	rings chan time.Time
}

// NewAlarm is an alarm by [Boot].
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
			return // by Stop
		}
		select {
		case t.rings <- time.Time{}:
		default:
		}
	}
}

func (t *timerfd[T]) Set(at T) {
	at = max(at, 1) // 0 would switch it off
	value := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(at))}
	if err := unix.TimerfdSettime(t.fd, unix.TFD_TIMER_ABSTIME, &value, nil); err != nil {
		panic("clock: the kernel sets no timer: " + err.Error())
	}
}

func (t *timerfd[T]) Rings() <-chan time.Time { return t.rings }
func (t *timerfd[T]) Stop()                   { _ = t.file.Close() }
