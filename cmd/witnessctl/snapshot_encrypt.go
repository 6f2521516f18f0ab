package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"

	"github.com/witnessd/witnessd/internal/textfile"
)

// secretKey starts every age private key.
const secretKey = "AGE-SECRET-KEY-"

// parseRecipients parses the values of --encrypt-to. Its errors never quote a possible secret.
func parseRecipients(given []string) ([]age.Recipient, error) {
	var all []age.Recipient
	for _, one := range given {
		name, isFile := strings.CutPrefix(one, "@")
		raw := []byte(one)
		if isFile {
			var err error
			if raw, err = textfile.Read(name); err != nil {
				return nil, usagef("read recipients: %v", err)
			}
		}
		where := "--encrypt-to"
		if isFile {
			where = "recipients in " + name
		}
		if err := noRecipient(where, raw); err != nil {
			return nil, err
		}
		some, err := age.ParseRecipients(bytes.NewReader(raw))
		if err != nil {
			return nil, &usageError{text: fmt.Sprintf("%s: %v", where, err),
				do: "pass a public key from age-keygen (age1...), or @FILE with one per line"}
		}
		all = append(all, some...)
	}
	if len(all) == 0 {
		return nil, nil
	}
	// Some recipient types cannot be combined. Detect that before contacting the witness.
	if _, err := age.Encrypt(io.Discard, all...); err != nil {
		return nil, usagef("--encrypt-to: %v", err)
	}
	return all, nil
}

// noRecipient rejects the keys that are commonly mistaken for recipients.
func noRecipient(where string, raw []byte) error {
	switch {
	case bytes.Contains(bytes.ToUpper(raw), []byte(secretKey)):
		return &usageError{text: where + ": this is a secret key, not a recipient",
			do: "pass the public key, which age-keygen -y KEYFILE prints; if you typed the secret key, replace it"}
	case bytes.HasPrefix(raw, []byte("ssh-")):
		return &usageError{text: where + ": SSH keys are not supported",
			do: "generate a backup key with age-keygen -o KEYFILE, and pass its public key (age1...)"}
	}
	return nil
}

// backupDraft writes a backup to its temporary file. With recipients, only ciphertext reaches the disk.
type backupDraft struct {
	file *os.File
	to   []age.Recipient
	into io.WriteCloser // nil without encryption
}

// begin discards any partial download.
func (d *backupDraft) begin() error {
	_, err := d.file.Seek(0, io.SeekStart)
	if err = errors.Join(err, d.file.Truncate(0)); err != nil || len(d.to) == 0 {
		return err
	}
	if d.into, err = age.Encrypt(d.file, d.to...); err != nil {
		return fmt.Errorf("encrypt the backup: %w", err)
	}
	return nil
}

func (d *backupDraft) Write(chunk []byte) (int, error) {
	if d.into != nil {
		return d.into.Write(chunk)
	}
	return d.file.Write(chunk)
}

// finish completes and syncs the file, and returns its size.
func (d *backupDraft) finish() (int64, error) {
	if d.into != nil {
		if err := d.into.Close(); err != nil {
			return 0, fmt.Errorf("encrypt the backup: %w", err)
		}
	}
	info, err := d.file.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), d.file.Sync()
}
