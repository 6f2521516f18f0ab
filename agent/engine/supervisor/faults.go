//go:build faultinject

package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// withFaults lets a test make any step fail, through files in the directory $WITNESS_FAULTS. Each step announces itself
// with an empty file PATH_STEP.required or PATH_STEP.deferred, so a test needs no list of steps. While PATH_STEP.fail
// exists, the step and its check fail. PATH_STEP.once makes the next attempt fail unannounced, and is then removed.
// While PATH_STEP.hang exists, an attempt blocks until it is canceled.
func withFaults[T any](path Path, s Step[T]) Step[T] {
	dir := os.Getenv("WITNESS_FAULTS")
	if dir == "" {
		return s
	}
	name := string(path) + "_" + s.name
	file := filepath.Join(dir, name)
	kind := ".deferred"
	if s.required() {
		kind = ".required"
	}
	if err := os.WriteFile(file+kind, nil, 0o600); err != nil {
		panic(fmt.Sprintf("emergency: announce step %s: %v", name, err))
	}
	exists := func(suffix string) bool {
		_, err := os.Stat(file + suffix)
		return !errors.Is(err, fs.ErrNotExist)
	}
	injected := fmt.Errorf("injected failure of %s", name)

	faulty := Step[T]{name: s.name, run: func(ctx context.Context, arg T) error {
		if exists(".hang") {
			<-ctx.Done()
			return injected
		}
		if exists(".fail") || os.Remove(file+".once") == nil {
			return injected
		}
		return s.run(ctx, arg)
	}}
	if s.required() {
		faulty.check = func(ctx context.Context, arg T) error {
			if exists(".fail") {
				return injected
			}
			return s.check(ctx, arg)
		}
	}
	return faulty
}
