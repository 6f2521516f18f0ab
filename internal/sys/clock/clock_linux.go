package clock

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Boot reads CLOCK_BOOTTIME, which counts suspend (rule R1): a host that slept through its lease must
// not believe that it still has it.
func Boot[T Instant]() T {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("clock: this kernel has no CLOCK_BOOTTIME: " + err.Error())
	}
	return T(ts.Nano())
}

// BootID identifies this boot of the host; boot-time instants of another boot mean nothing.
func BootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
