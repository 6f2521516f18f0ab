package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// filler keeps a disk full. Otherwise a database would continue in the space freed by removing old WAL.
type filler struct {
	file *os.File
	stop chan struct{}
	done sync.WaitGroup
}

// fillInterval is how often freed space is consumed.
const fillInterval = 20 * time.Millisecond

// startFilling fills the disk and keeps it full until stopFilling.
func (d *disk) startFilling() error {
	if d.full != nil {
		return nil
	}
	file, err := os.OpenFile(filepath.Join(d.at, ".full"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("fill disk: %w", err)
	}
	f := &filler{file: file, stop: make(chan struct{})}
	if err := f.consumeSpace(); err != nil {
		return errors.Join(fmt.Errorf("fill disk: %w", err), file.Close(), os.Remove(file.Name()))
	}
	d.full = f
	f.done.Go(func() {
		ticker := time.NewTicker(fillInterval)
		defer ticker.Stop()
		for {
			select {
			case <-f.stop:
				return
			case <-ticker.C:
				_ = f.consumeSpace() // a failed disk accepts no more writes
			}
		}
	})
	return nil
}

// stopFilling frees the space again.
func (d *disk) stopFilling() {
	f := d.full
	if f == nil {
		return
	}
	d.full = nil
	close(f.stop)
	f.done.Wait()
	_ = f.file.Close()
	_ = os.Remove(f.file.Name()) // a failed disk keeps the file; its repair does not need the space
}
