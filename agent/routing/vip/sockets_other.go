//go:build !linux

package vip

import (
	"errors"
	"net/netip"
)

// List fails: only Linux has virtual addresses.
func (Service) List() ([]Connection, error) { return nil, errors.ErrUnsupported }

// Reset fails likewise.
func (Service) Reset(netip.Addr) error { return errors.ErrUnsupported }
