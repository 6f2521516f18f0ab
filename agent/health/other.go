//go:build !linux

package health

import (
	"errors"
	"net/netip"
	"time"
)

func readDeviceNumber(string) (string, error) { return "", errors.ErrUnsupported }

func runProbe(string, bool, func(time.Duration) bool) {}

func readConnections(LinkCounters) map[[2]netip.AddrPort]connection { return nil }
