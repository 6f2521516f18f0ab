//go:build !linux

package tickle

import "errors"

// List fails: only Linux has virtual addresses.
func (Service) List() ([]Connection, error) { return nil, errors.ErrUnsupported }
