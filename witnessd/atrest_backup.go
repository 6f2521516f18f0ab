package witnessd

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	encryption "filippo.io/age"
	"filippo.io/age/armor"

	"github.com/witnessd/witnessd/internal/textfile"
)

// encryptedHead begins a file that age has encrypted, unless it is written as text (armor.Header).
const encryptedHead = "age-encryption.org/v1"

// OpenBackup returns the plain backup in a file that is encrypted or not. An encrypted one needs the file with the
// secret key of one of those it was encrypted to; it is decrypted while it is read, never on disk.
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
		return nil, errors.New("the backup is not encrypted: leave out --identity, if this is the file that you mean")
	case keyFile == "":
		return nil, errors.New("the backup is encrypted: name the file with the secret key with --identity KEYFILE, " +
			"one whose public half witnessctl snapshot --encrypt-to was given")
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
		return nil, fmt.Errorf("no key in %s fits the backup: it was encrypted to others; try the other keys that you keep",
			keyFile)
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt the backup: %w: use another backup", err)
	}
	return plain, nil
}

// readKeys says nothing of what is in the file.
func readKeys(name string) ([]encryption.Identity, error) {
	text, err := textfile.Read(name)
	if err != nil {
		return nil, fmt.Errorf("open the key: %w", err)
	}
	if err := checkSecret("--identity", name); err != nil {
		return nil, err
	}
	keys, err := encryption.ParseIdentities(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("read the key in %s: %w (it is to be a file that age-keygen has made)", name, err)
	}
	return keys, nil
}
