package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A signingKey is a key in the user's GnuPG keyring.
type signingKey struct {
	name     string
	signedAt int64 // the date of every signature, in Unix seconds; fixed, so that signatures are reproducible
}

// The columns of `gpg --with-colons`.
const (
	columnType     = 0
	columnValidity = 1
	columnKeyID    = 4
	columnCreated  = 5
	columnExpires  = 6
	columnUsage    = 11
)

// findKey looks up a key that can sign today. Its signatures bear the time of the commit, or that of the key's last
// change if it is later: verifiers reject a signature that predates its key.
func findKey(ctx context.Context, name string, committed time.Time) (*signingKey, error) {
	list, err := captureOutput(ctx, "gpg", "--batch", "--with-colons", "--list-sigs", "--", name)
	if err != nil {
		return nil, err
	}
	key := &signingKey{name, committed.Unix()}
	id := ""
	for line := range strings.Lines(string(list)) {
		row := strings.Split(line, ":")
		changed := "0"
		switch kind := row[columnType]; {
		case len(row) <= columnUsage:
		case kind == "pub" && id != "":
			return nil, fmt.Errorf("several keys match %q: set KEY to a fingerprint", name)
		case kind == "pub" && !strings.Contains(row[columnUsage], "S"):
			return nil, fmt.Errorf("key %q is expired, revoked or not for signing: renew it, or set another KEY", name)
		case kind == "pub":
			id = row[columnKeyID]
		case kind == "sig" && row[columnKeyID] == id:
			changed = row[columnCreated]
		case kind == "sub" && row[columnValidity] == "e": // for an earlier date, GnuPG would still select this subkey
			changed = row[columnExpires]
		}
		at, err := strconv.ParseInt(changed, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("read the dates of key %q: %w", name, err)
		}
		key.signedAt = max(key.signedAt, at)
	}
	return key, nil
}

// sign returns a signature in the form that the GnuPG options select.
func (k *signingKey) sign(ctx context.Context, data io.Reader, options ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "gpg", slices.Concat([]string{"--batch", "--no-armor", "--local-user", k.name,
		"--digest-algo", "SHA512", "--faked-system-time", fmt.Sprintf("%d!", k.signedAt)}, options)...)
	cmd.Stdin = data
	return readOutput(cmd)
}

// writeSigned writes a file and, if the release has a key, its armored signature. form is an option of GnuPG.
func (r release) writeSigned(ctx context.Context, file artifact, form, signaturePath string) error {
	if r.key == nil {
		return r.writeArtifacts(file)
	}
	signature, err := r.key.sign(ctx, bytes.NewReader(file.Content), "--armor", form)
	if err != nil {
		return err
	}
	return r.writeArtifacts(file, artifact{signaturePath, signature})
}

func (r release) writePublicKey(ctx context.Context) error {
	if r.key == nil {
		return nil
	}
	public, err := captureOutput(ctx, "gpg", "--batch", "--armor", "--export-options", "export-minimal", "--export", "--",
		r.key.name)
	if err != nil {
		return err
	}
	return r.writeArtifacts(artifact{"witnessd.asc", public})
}
