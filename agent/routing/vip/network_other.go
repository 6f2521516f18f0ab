//go:build !linux

package vip

import (
	"errors"
	"net"
	"net/netip"
	"time"
)

// hostNetwork is unsupported on this system: addresses cannot expire, so one left by a dead agent could not be
// moved.
type hostNetwork struct{ name string }

var errSystem = errors.New("virtual addresses need Linux: use a gate, or a load balancer that asks the role endpoints")

func (hostNetwork) findAddress(netip.Prefix) (binding, error)    { return binding{}, errSystem }
func (hostNetwork) putAddress(binding, time.Duration) error      { return errSystem }
func (hostNetwork) removeAddress(binding) error                  { return errSystem }
func (hostNetwork) captureSYNs(binding) (func() error, error)    { return nil, errSystem }
func (hostNetwork) probeOwner(binding) (net.HardwareAddr, error) { return nil, errSystem }
func (hostNetwork) announceAddress(binding) error                { return errSystem }
func (hostNetwork) watchRemovals(<-chan struct{}, func()) error  { return errSystem }
