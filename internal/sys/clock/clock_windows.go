package clock

import (
	"fmt"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"
)

// interruptTime counts from boot in units of 100 ns, including sleep and hibernation (rule R1).
// QueryUnbiasedInterruptTime, which Go's clock may use, excludes them.
var interruptTime = windows.NewLazySystemDLL("kernelbase.dll").NewProc("QueryInterruptTimePrecise")

// Boot reads a clock that counts suspend: a host that slept through its lease must not believe that it still
// has it.
func Boot[T Instant]() T {
	if interruptTime.Find() != nil {
		// Before Windows 10. It counts suspend too, in steps of some 16 ms.
		return T(windows.DurationSinceBoot())
	}
	var hundreds uint64
	_, _, _ = interruptTime.Call(uintptr(unsafe.Pointer(&hundreds)))
	return T(hundreds * 100)
}

// BootID identifies this boot of the host. It uses the Windows boot counter if available, and otherwise the boot
// time. A step of the wall clock changes the latter, which is safe, because markers from another boot are ignored.
func BootID() string {
	const path = `SYSTEM\CurrentControlSet\Control\Session Manager\Memory Management\PrefetchParameters`
	if key, err := registry.OpenKey(registry.LOCAL_MACHINE, path, registry.QUERY_VALUE); err == nil {
		defer key.Close()
		if n, _, err := key.GetIntegerValue("BootId"); err == nil {
			return fmt.Sprintf("boot %d", n)
		}
	}
	const step = 10 * time.Second
	return "booted " + time.Now().Add(-windows.DurationSinceBoot()).Round(step).UTC().Format(time.RFC3339)
}
