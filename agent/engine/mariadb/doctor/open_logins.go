//go:build linux

package doctor

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
)

var _ engine.OpenLoginLister = (*examiner)(nil)

// ListOpenLogins implements [engine.OpenLoginLister].
func (x *examiner) ListOpenLogins(ctx context.Context) ([]engine.OpenLogin, error) {
	return x.conn.ListOpenLogins(ctx)
}
