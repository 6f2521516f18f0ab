package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/rpm"
)

// An artifact is a file of the release.
type artifact struct {
	Path    string // relative to the release, with slashes
	Content []byte
}

// SHA256 returns the checksum in hexadecimal.
func (a artifact) SHA256() string { return fmt.Sprintf("%x", sha256.Sum256(a.Content)) }

func (r release) writeArtifacts(artifacts ...artifact) error {
	for _, a := range artifacts {
		path := filepath.Join(r.out, a.Path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, a.Content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// A builtPackage is a deb or rpm file with its definition.
type builtPackage struct {
	*nfpm.Info
	File artifact
}

// writeRepositories packages the compiled Linux targets, and indexes the packages for apt and yum.
func (r release) writeRepositories(ctx context.Context, chosen []target) error {
	debs, err := r.buildPackages(ctx, chosen, "deb", deb.Default)
	if err != nil || len(debs) == 0 {
		return err
	}
	rpms, err := r.buildPackages(ctx, chosen, "rpm", rpm.DefaultRPM)
	if err != nil {
		return err
	}
	if err := r.writeAptIndex(ctx, debs); err != nil {
		return fmt.Errorf("write the apt repository: %w", err)
	}
	if err := r.writeYumIndex(ctx, rpms); err != nil {
		return fmt.Errorf("write the yum repository: %w", err)
	}
	return r.writePublicKey(ctx)
}

func (r release) buildPackages(ctx context.Context, chosen []target, format string, packager nfpm.Packager,
) ([]builtPackage, error) {
	var built []builtPackage
	for _, t := range chosen {
		if t.os != "linux" {
			continue
		}
		for _, name := range t.programs {
			info, err := r.readDefinition(ctx, t, name, format)
			if err != nil {
				return nil, fmt.Errorf("read the definition of package %s: %w", name, err)
			}
			path := packager.ConventionalFileName(info)
			var content bytes.Buffer
			if err := packager.Package(info, &content); err != nil {
				return nil, fmt.Errorf("build %s: %w", path, err)
			}
			file := artifact{path, content.Bytes()}
			if err := r.writeArtifacts(file); err != nil {
				return nil, err
			}
			built = append(built, builtPackage{info, file})
		}
	}
	return built, nil
}

// readDefinition reads a package's definition in deploy/package.
func (r release) readDefinition(ctx context.Context, t target, name, format string) (*nfpm.Info, error) {
	env := map[string]string{"ARCH": t.arch, "VERSION": r.version.String(), "PROGRAMS": r.binaryDir(t), "TEXTS": r.work}
	getenv := func(key string) string { return env[key] }
	config, err := nfpm.ParseFileWithEnvMapping("deploy/package/"+name+".yaml", getenv)
	if err != nil {
		return nil, err
	}
	info, err := config.Get(format)
	if err != nil {
		return nil, err
	}
	// The defaults, the current time and this machine's name, are not reproducible.
	info.MTime = r.version.time
	info.RPM.BuildHost = "localhost"
	if r.key != nil { // dnf checks each package's signature, apt only that of the index
		info.RPM.Signature.SignFn = func(data io.Reader) ([]byte, error) { return r.key.sign(ctx, data, "--detach-sign") }
	}
	return nfpm.WithDefaults(info), nil
}
