package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/configfile"
)

// This file writes a snapshot of the witness to a file, optionally encrypted with age.

// secretKeyPrefix starts every age private key.
const secretKeyPrefix = "AGE-SECRET-KEY-"

// parseRecipients parses the values of --encrypt-to. Its errors never quote a possible secret.
func parseRecipients(given []string) ([]age.Recipient, error) {
	var all []age.Recipient
	for _, one := range given {
		name, isFile := strings.CutPrefix(one, "@")
		raw := []byte(one)
		if isFile {
			var err error
			if raw, err = configfile.Read(name); err != nil {
				return nil, cmdline.UsageErrorf("read recipients: %v", err)
			}
		}
		where := "--encrypt-to"
		if isFile {
			where = "recipients in " + name
		}
		if err := rejectWrongKeyType(where, raw); err != nil {
			return nil, err
		}
		some, err := age.ParseRecipients(bytes.NewReader(raw))
		if err != nil {
			return nil, &cmdline.UsageError{Text: fmt.Sprintf("%s: %v", where, err),
				Remedy: "pass a public key from age-keygen (age1...), or @FILE with one per line"}
		}
		all = append(all, some...)
	}
	if len(all) == 0 {
		return nil, nil
	}
	// Some recipient types cannot be combined. Detect that before contacting the witness.
	if _, err := age.Encrypt(io.Discard, all...); err != nil {
		return nil, cmdline.UsageErrorf("--encrypt-to: %v", err)
	}
	return all, nil
}

// rejectWrongKeyType rejects the keys that are commonly mistaken for recipients.
func rejectWrongKeyType(where string, raw []byte) error {
	switch {
	case bytes.Contains(bytes.ToUpper(raw), []byte(secretKeyPrefix)):
		return &cmdline.UsageError{Text: where + ": this is a secret key, not a recipient",
			Remedy: "pass the public key, which age-keygen -y KEYFILE prints; if you typed the secret key, replace it"}
	case bytes.HasPrefix(raw, []byte("ssh-")):
		return &cmdline.UsageError{Text: where + ": SSH keys are not supported",
			Remedy: "generate a backup key with age-keygen -o KEYFILE, and pass its public key (age1...)"}
	}
	return nil
}

// snapshotWriter writes a backup to its temporary file. With recipients, only ciphertext reaches the disk.
type snapshotWriter struct {
	file       *os.File
	recipients []age.Recipient
	encryptor  io.WriteCloser // nil without encryption
}

// newSnapshotWriter returns a writer on which Reset must be called first.
func newSnapshotWriter(file *os.File, recipients []age.Recipient) *snapshotWriter {
	return &snapshotWriter{file: file, recipients: recipients}
}

// Reset discards any partial download.
func (d *snapshotWriter) Reset() error {
	_, err := d.file.Seek(0, io.SeekStart)
	if err = errors.Join(err, d.file.Truncate(0)); err != nil || len(d.recipients) == 0 {
		return err
	}
	d.encryptor, err = age.Encrypt(d.file, d.recipients...)
	if err != nil {
		return fmt.Errorf("encrypt the backup: %w", err)
	}
	return nil
}

func (d *snapshotWriter) Write(chunk []byte) (int, error) {
	if d.encryptor != nil {
		return d.encryptor.Write(chunk)
	}
	return d.file.Write(chunk)
}

// flushToDisk completes and syncs the file, and returns its size.
func (d *snapshotWriter) flushToDisk() (int64, error) {
	if d.encryptor != nil {
		if err := d.encryptor.Close(); err != nil {
			return 0, fmt.Errorf("encrypt the backup: %w", err)
		}
	}
	info, err := d.file.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), d.file.Sync()
}
