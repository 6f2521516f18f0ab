//go:build !linux

package state

import (
	"errors"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// identifyBoot identifies this boot.
func identifyBoot() (string, error) {
	if boot := clock.BootID(); boot != "" {
		return boot, nil
	}
	return "", errors.New("the operating system reports no boot ID; switch over before you restart the agent")
}

// bootIsOlderThan is needed only for Linux's containers.
func bootIsOlderThan(time.Duration) bool { return false }
