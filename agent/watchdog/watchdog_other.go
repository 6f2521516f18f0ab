//go:build !linux

package watchdog

import (
	"errors"
	"time"
)

var errNone = errors.New("not supported on this system")

// device is supported only on Linux.
type device struct{}

func openDevice(string) (*device, error) { return nil, errNone }

func (*device) setTimeout(time.Duration) (time.Duration, error) { return 0, errNone }

func (*device) feed() error { return errNone }

func (*device) disarm() error { return errNone }
