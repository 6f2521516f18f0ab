package engine

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
)

func TestRevertContinuesAfterInterruptAndError(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	ctx, log := BeginUndo(ctx)
	var order []int
	for i := range 3 {
		RecordUndo(ctx, func(ctx context.Context) error {
			order = append(order, i)
			return cmp.Or(ctx.Err(), io.EOF)
		})
	}
	cancel()
	if err := log.Revert(ctx); !errors.Is(err, io.EOF) || !slices.Equal(order, []int{2, 1, 0}) || !log.Empty() {
		t.Errorf("reverted %v with %v; want all steps backwards, and their error", order, err)
	}
}
