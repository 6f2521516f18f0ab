//go:build linux

// Command server serves an image as a loop device, for package blockdev. It prints the device's path, then reads
// speeds as JSON, and exits at the end of its input.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/witnessd/witnessd/test/blockdev"
)

const (
	maxRequestBytes = 256 << 10 // a larger request counts as several, as on cloud volumes
	queueDepth      = 64
)

func main() {
	if err := serve(os.Getenv(blockdev.ImageVariable)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func serve(path string) error {
	image, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	size, err := image.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	f := &file{image: image, size: uint64(size), queue: newQueue()}
	device, err := f.attach(filepath.Base(path))
	if err != nil {
		return err
	}
	fmt.Printf("%s", device)
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var speed blockdev.Speed
		if err := input.Decode(&speed); err != nil {
			return fmt.Errorf("read a speed: %w", err)
		}
		f.queue.setSpeed(speed)
	}
	return nil
}

// file is the image, behind a queue.
type file struct {
	fs.Inode
	image *os.File
	size  uint64
	queue *queue
}

// attach returns the line with which losetup names the device. It leaves no mount: the device alone keeps the FUSE
// file system alive. The file has the image's name, by which a lab finds the devices of dead labs.
func (f *file) attach(name string) ([]byte, error) {
	dir, err := os.MkdirTemp("", "blockdev")
	if err != nil {
		return nil, err
	}
	root := &fs.Inode{}
	_, err = fs.Mount(dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{
			DirectMountStrict: true, AllowOther: true, MaxWrite: maxRequestBytes, MaxBackground: queueDepth,
			ExtraCapabilities: fuse.CAP_ASYNC_DIO, // otherwise the loop device would send one request at a time
		},
		OnAdd: func(ctx context.Context) {
			root.AddChild(name, root.NewPersistentInode(ctx, f, fs.StableAttr{}), false)
		},
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("mount a FUSE file system: %w", err), os.Remove(dir))
	}
	cmd := exec.Command("losetup", "--find", "--show", "--direct-io=on", filepath.Join(dir, name))
	cmd.Stderr = os.Stderr
	device, err := cmd.Output()
	return device, errors.Join(err, syscall.Unmount(dir, syscall.MNT_DETACH), os.Remove(dir))
}

func (f *file) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, f.size
	return fs.OK
}

func (f *file) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, fs.OK
}

func (f *file) Read(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	f.queue.wait(len(data))
	n, err := f.image.ReadAt(data, offset)
	return fuse.ReadResultData(data[:n]), fs.ToErrno(err)
}

func (f *file) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	f.queue.wait(len(data))
	n, err := f.image.WriteAt(data, offset)
	return uint32(n), fs.ToErrno(err)
}

// Fsync costs nothing, as on a disk without a volatile cache.
func (f *file) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return fs.OK }
