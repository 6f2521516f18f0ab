package engine

import (
	"context"
	"errors"
	"slices"
	"time"
)

// This file reverts the finished steps of a command that fails later. The log is in memory, so it does not cover a
// command that is killed.

// UndoLog holds the functions that revert a command's steps. It is not safe for concurrent use.
type UndoLog struct{ steps []func(context.Context) error }

type contextKey struct{}

// BeginUndo returns an empty log, and a context in which Record adds to that log.
func BeginUndo(ctx context.Context) (context.Context, *UndoLog) {
	log := new(UndoLog)
	return context.WithValue(ctx, contextKey{}, log), log
}

// RecordUndo adds the function that reverts a step. It does nothing if the context has no log.
func RecordUndo(ctx context.Context, revert func(context.Context) error) {
	if log, ok := ctx.Value(contextKey{}).(*UndoLog); ok {
		log.steps = append(log.steps, revert)
	}
}

// RecordFinalStep is Record for a function that must run after all steps are reverted.
func RecordFinalStep(ctx context.Context, finish func(context.Context) error) {
	if log, ok := ctx.Value(contextKey{}).(*UndoLog); ok {
		log.steps = slices.Insert(log.steps, 0, finish)
	}
}

// Empty reports whether there is nothing to revert.
func (l *UndoLog) Empty() bool { return len(l.steps) == 0 }

// stepTimeout bounds reverting one step, which may start a database.
const stepTimeout = 2 * time.Minute

// Revert reverts all steps, the last one first, even if some fail or the command was interrupted.
func (l *UndoLog) Revert(ctx context.Context) (err error) {
	for _, revert := range slices.Backward(l.steps) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepTimeout)
		err = errors.Join(err, revert(ctx))
		cancel()
	}
	l.steps = nil
	return err
}
