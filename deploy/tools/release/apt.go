package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/blakesmith/ar"
)

// writeAptIndex makes the release a flat apt repository: one index, beside the packages of all architectures.
func (r release) writeAptIndex(ctx context.Context, debs []builtPackage) error {
	index := artifact{Path: "Packages"}
	for _, p := range debs {
		control, err := readControl(p.File.Content)
		if err != nil {
			return fmt.Errorf("read the control file of %s: %w", p.File.Path, err)
		}
		index.Content = fmt.Appendf(index.Content, "%s\nFilename: %s\nSize: %d\nSHA256: %s\n\n",
			bytes.TrimSpace(control), p.File.Path, len(p.File.Content), p.File.SHA256())
	}
	if err := r.writeArtifacts(index); err != nil {
		return err
	}
	summary := fmt.Appendf(nil, "Origin: witnessd\nLabel: witnessd\nDate: %s\nSHA256:\n %s %d %s\n",
		r.version.time.UTC().Format(time.RFC1123), index.SHA256(), len(index.Content), index.Path)
	return r.writeSigned(ctx, artifact{"Release", summary}, "--clearsign", "InRelease")
}

// readControl returns the control file of a deb package.
func readControl(deb []byte) ([]byte, error) {
	members := ar.NewReader(bytes.NewReader(deb))
	for range 2 { // debian-binary, control.tar.gz
		if _, err := members.Next(); err != nil {
			return nil, err
		}
	}
	unzipped, err := gzip.NewReader(members)
	if err != nil {
		return nil, err
	}
	files := tar.NewReader(unzipped)
	for {
		file, err := files.Next()
		if err != nil {
			return nil, err
		}
		if path.Clean(file.Name) == "control" {
			return io.ReadAll(files)
		}
	}
}
