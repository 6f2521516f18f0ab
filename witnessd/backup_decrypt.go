package witnessd

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	encryption "filippo.io/age"
	"filippo.io/age/armor"

	"github.com/witnessd/witnessd/internal/configfile"
)

// encryptedHead starts a binary age file. The text format starts with armor.Header.
const encryptedHead = "age-encryption.org/v1"

// OpenBackup returns a reader of a backup's plaintext. An encrypted backup needs keyFile, with the secret key of
// one of its recipients. It is decrypted while it is read, never to disk.
func OpenBackup(file io.Reader, keyFile string) (io.Reader, error) {
	buffered := bufio.NewReader(file)
	head, err := buffered.Peek(len(armor.Header))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read the backup: %w", err)
	}
	isText := bytes.HasPrefix(head, []byte(armor.Header))
	switch encrypted := isText || bytes.HasPrefix(head, []byte(encryptedHead)); {
	case !encrypted && keyFile == "":
		return buffered, nil
	case !encrypted:
		return nil, errors.New("the backup is not encrypted: check that it is the right file, and omit --identity")
	case keyFile == "":
		return nil, errors.New("the backup is encrypted: pass --identity KEYFILE with the secret key of a recipient " +
			"given to witnessctl snapshot --encrypt-to")
	}
	keys, err := readKeys(keyFile)
	if err != nil {
		return nil, err
	}
	var r io.Reader = buffered
	if isText {
		r = armor.NewReader(r)
	}
	plain, err := encryption.Decrypt(r, keys...)
	if _, wrong := errors.AsType[*encryption.NoIdentityMatchError](err); wrong {
		return nil, fmt.Errorf("no key in %s can decrypt the backup: it was encrypted to other recipients; try another key",
			keyFile)
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt the backup: %w: use another backup", err)
	}
	return plain, nil
}

// readKeys reads age identities. Its errors never quote the file's contents.
func readKeys(name string) ([]encryption.Identity, error) {
	text, err := configfile.Read(name)
	if err != nil {
		return nil, fmt.Errorf("open the key: %w", err)
	}
	if err := checkSecret("--identity", name); err != nil {
		return nil, err
	}
	keys, err := encryption.ParseIdentities(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("read the key in %s: %w (expected a file created by age-keygen)", name, err)
	}
	return keys, nil
}
