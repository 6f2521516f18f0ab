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

// secretKey begins the secret half of age's keys.
const secretKey = "AGE-SECRET-KEY-"

// parseRecipients reads whom a backup is encrypted to. Its errors repeat nothing that might be a secret.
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
				do: "give the public half of a key that age-keygen has made (age1...), or @FILE with one to a line"}
		}
		all = append(all, some...)
	}
	if len(all) == 0 {
		return nil, nil
	}
	// Not all kinds of recipients go together; that is told before anybody is asked.
	if _, err := age.Encrypt(io.Discard, all...); err != nil {
		return nil, usagef("--encrypt-to: %v", err)
	}
	return all, nil
}

// noRecipient knows the keys that are taken for recipients by mistake.
func noRecipient(where string, raw []byte) error {
	switch {
	case bytes.Contains(bytes.ToUpper(raw), []byte(secretKey)):
		return &usageError{text: where + ": that is a secret key, and not for this command",
			do: "give its public half, which age-keygen -y KEYFILE prints; where the secret half was typed, replace the key"}
	case bytes.HasPrefix(raw, []byte("ssh-")):
		return &usageError{text: where + ": keys of SSH are not taken",
			do: "make a key for backups with age-keygen -o KEYFILE, and give its public half (age1...)"}
	}
	return nil
}

// backupDraft is the file of a backup while it is received. If the backup is for somebody, only what is encrypted
// reaches the disk.
type backupDraft struct {
	file *os.File
	to   []age.Recipient
	into io.WriteCloser // nil: plain
}

// begin throws away what another node has sent.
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

// finish returns the file's size when all of it is on disk.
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
