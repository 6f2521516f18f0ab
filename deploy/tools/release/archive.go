package main

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// extraFiles lists the documentation, configuration, alert rules and units that every archive includes.
var extraFiles = []string{
	"LICENSE", "README.md", "CHANGELOG.md", "SECURITY.md", "docs",
	"deploy/config", "deploy/monitoring", "deploy/systemd",
}

func (t target) binaryName(program string) string {
	if t.os == "windows" {
		return program + ".exe"
	}
	return program
}

// archiveName returns the archive's name without its extension, which is also its top-level directory.
func (r release) archiveName(t target) string {
	prefix := "witnessd"
	if len(t.programs) == 1 {
		prefix = t.programs[0]
	}
	return fmt.Sprintf("%s_%s_%s_%s", prefix, r.version, t.os, t.arch)
}

// A packer adds one file to an archive.
type packer func(name string, mode fs.FileMode, content []byte) error

func (r release) writeArchive(t target, dir string) (err error) {
	extension := ".tar.gz"
	if t.os == "windows" {
		extension = ".zip"
	}
	file, err := os.Create(filepath.Join(r.out, r.archiveName(t)+extension))
	if err != nil {
		return fmt.Errorf("write an archive: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	pack, finish := r.newTarPacker(file)
	if t.os == "windows" {
		pack, finish = r.newZipPacker(file)
	}
	for _, program := range t.programs {
		content, err := os.ReadFile(filepath.Join(dir, t.binaryName(program)))
		if err != nil {
			return fmt.Errorf("read a program: %w", err)
		}
		if err := pack(path.Join(r.archiveName(t), t.binaryName(program)), 0o755, content); err != nil {
			return fmt.Errorf("archive %s: %w", program, err)
		}
	}
	for _, from := range extraFiles {
		if err := packAll(pack, r.archiveName(t), from); err != nil {
			return fmt.Errorf("archive %s: %w", from, err)
		}
	}
	return finish()
}

// packAll adds a file or a directory tree, skipping tests and Go code.
func packAll(pack packer, into, from string) error {
	return filepath.WalkDir(from, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasSuffix(name, ".go") || strings.Contains(name, "_test.") {
			return err
		}
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		return pack(path.Join(into, strings.TrimPrefix(filepath.ToSlash(name), "deploy/")), 0o644, content)
	})
}

func (r release) newTarPacker(w io.Writer) (packer, func() error) {
	zipped := gzip.NewWriter(w)
	out := tar.NewWriter(zipped)
	pack := func(name string, mode fs.FileMode, content []byte) error {
		err := out.WriteHeader(&tar.Header{
			Name: name, Mode: int64(mode), Size: int64(len(content)), ModTime: r.version.time, Uname: "root", Gname: "root",
		})
		if err != nil {
			return err
		}
		_, err = out.Write(content)
		return err
	}
	return pack, func() error { return errors.Join(out.Close(), zipped.Close()) }
}

func (r release) newZipPacker(w io.Writer) (packer, func() error) {
	out := zip.NewWriter(w)
	pack := func(name string, mode fs.FileMode, content []byte) error {
		header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: r.version.time}
		header.SetMode(mode)
		file, err := out.CreateHeader(header)
		if err != nil {
			return err
		}
		_, err = file.Write(content)
		return err
	}
	return pack, out.Close
}

// writeChecksums writes SHA256SUMS in `sha256sum -c` format.
func (r release) writeChecksums(ctx context.Context) error {
	sums := artifact{Path: "SHA256SUMS"}
	files := os.DirFS(r.out)
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := fs.ReadFile(files, name)
		sums.Content = fmt.Appendf(sums.Content, "%x  %s\n", sha256.Sum256(content), name)
		return err
	})
	if err != nil {
		return fmt.Errorf("compute the checksums: %w", err)
	}
	return r.writeSigned(ctx, sums, "--detach-sign", sums.Path+".asc")
}
