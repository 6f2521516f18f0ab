//go:build unix

// Package blockdev emulates a block device whose speed can be changed while it is in use.
//
// The device is a loop device on a file that a FUSE server serves from an image. Requests wait below the block layer,
// so /proc/diskstats shows them in flight, as for a real disk. The I/O limits of cgroups delay requests above it.
//
// The server is a process of its own, because a process that waits for its own FUSE server cannot be killed. It exits
// with its parent, and all requests then fail instead of hanging.
package blockdev

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// ServerPackage is the command that [Attach] runs, relative to the module. Its program is named server.
const ServerPackage = "./test/blockdev/server"

// ImageVariable passes the image to the server. The lab kills processes that have its directory on their command line.
const ImageVariable = "BLOCKDEV_IMAGE"

// Speed limits a device. A zero field is no limit.
type Speed struct {
	IOPS           int
	BytesPerSecond int
	Latency        time.Duration // added to each request; requests wait for it in parallel
	Hung           bool          // no request completes until the speed changes
}

// Healthy is the speed of a cloud's basic SSD volume.
func Healthy() Speed {
	return Speed{IOPS: 3000, BytesPerSecond: 125e6, Latency: 500 * time.Microsecond}
}

// Device is a loop device and its server.
type Device struct {
	// Path is the loop device. The caller mounts it and then detaches it, so that unmounting releases it.
	Path string

	server  *exec.Cmd
	control io.WriteCloser

	mu    sync.Mutex
	speed Speed
}

// Attach starts the server and returns a device without limits. It needs root.
func Attach(program, image string) (*Device, error) {
	var stderr strings.Builder
	d := &Device{server: &exec.Cmd{
		Path: program, Args: []string{"blockdev-server"}, Dir: "/", Env: append(os.Environ(), ImageVariable+"="+image),
		Stderr: &stderr, SysProcAttr: &syscall.SysProcAttr{Setsid: true}, // Ctrl-C must not reach it before the cleanup
	}}
	output, err := d.server.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if d.control, err = d.server.StdinPipe(); err != nil {
		return nil, err
	}
	if err := d.server.Start(); err != nil {
		return nil, fmt.Errorf("start the server of an emulated disk: %w", err)
	}
	line, err := bufio.NewReader(output).ReadString('\n')
	if err != nil {
		err = errors.Join(err, d.Close())
		return nil, fmt.Errorf("emulate a disk, which needs FUSE and loop devices: %w: %s", err, &stderr)
	}
	d.Path = strings.TrimSpace(line)
	return d, nil
}

// SetSpeed changes the speed, also for the requests that are waiting, and returns the previous one.
func (d *Device) SetSpeed(s Speed) (previous Speed, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	previous, d.speed = d.speed, s
	if err := json.NewEncoder(d.control).Encode(s); err != nil {
		return previous, fmt.Errorf("set the speed of %s: %w", d.Path, err)
	}
	return previous, nil
}

// Close ends the server. It may be called again.
func (d *Device) Close() error {
	if d.server.ProcessState != nil {
		return nil
	}
	return errors.Join(d.control.Close(), d.server.Wait())
}
