package mariadb

import (
	"errors"
	"strconv"
	"strings"
)

// parseRate parses a rate in bytes per second ("100M", "800k", "1G"). Empty yields 0, which means no limit.
func parseRate(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	factor := int64(0)
	for suffix, size := range map[string]int64{"k": 1000, "M": 1000 * 1000, "G": 1000 * 1000 * 1000} {
		if number, found := strings.CutSuffix(text, suffix); found {
			text, factor = number, size
		}
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n <= 0 || factor == 0 { // a number without a unit is almost certainly a mistake
		return 0, errors.New("must be an integer followed by k, M or G, such as 100M for 100 MB/s")
	}
	return n * factor, nil
}
