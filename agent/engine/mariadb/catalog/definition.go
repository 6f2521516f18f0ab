package catalog

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
)

var (
	// hostSpecific matches the parts of a table's options that a healthy standby need not share: the next generated value,
	// paths, options that the host's defaults add, and history partitions, which each server creates for itself.
	hostSpecific = regexp.MustCompile("(?s) AUTO_INCREMENT=\\d+| (DATA|INDEX) DIRECTORY ?= ?'(?:[^'\\\\]|\\\\.|'')*'|" +
		" PAGE_CHECKSUM=\\d| (/\\* )?`\\w+`=('[^']*'|\\w+)( \\*/)?|\\s*PARTITION BY SYSTEM_TIME.*")
	columnName      = regexp.MustCompile("^`(?:[^`]|``)*`")
	encryptedOption = regexp.MustCompile("(?i)`encrypted`='?yes")
)

// summarizeTable returns the checksums of the output of SHOW CREATE TABLE.
func summarizeTable(create string) (definition, columns string) {
	body, options, _ := strings.Cut(create, "\n)")
	var lines, names, keys []string
	for line := range strings.Lines(body) {
		line = strings.TrimSuffix(strings.TrimSpace(line), ",")
		if name := columnName.FindString(line); name != "" {
			lines = append(lines, line)
			names = append(names, name)
		} else {
			keys = append(keys, line)
		}
	}
	slices.Sort(keys) // Their order depends on the algorithm of an ALTER TABLE.
	return checksum(slices.Concat(lines, keys, []string{hostSpecific.ReplaceAllString(options, "")})...),
		checksum(names...)
}

// checksum ignores the amount of white space, which the binlog does not always keep.
func checksum(texts ...string) string {
	sum := sha256.New()
	for _, text := range texts {
		sum.Write([]byte(strings.Join(strings.Fields(text), " ") + "\n"))
	}
	return hex.EncodeToString(sum.Sum(nil)[:8])
}
