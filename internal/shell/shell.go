// Package shell keeps users' text as text in the commands that are printed or run.
package shell

import "strings"

// Quote quotes a word for a POSIX shell, unless that is not needed.
func Quote(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:%+,-="
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
