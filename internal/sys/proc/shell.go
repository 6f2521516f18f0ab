package proc

import "strings"

// This file keeps users' text as text in the commands that are printed or run.

// ShellQuote quotes a word for a POSIX shell, unless that is not needed.
func ShellQuote(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:%+,-="
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
