//go:build !linux

package state

import (
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

// currentBoot identifies this boot, or returns "" if it is unknown.
func currentBoot() string { return clock.BootID() }

// bootIsOlderThan is needed only for Linux's containers.
func bootIsOlderThan(time.Duration) bool { return false }
