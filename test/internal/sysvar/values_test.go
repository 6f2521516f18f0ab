package sysvar

import (
	"strings"
	"testing"
)

func TestAlternativesAreSafe(t *testing.T) {
	for _, c := range []struct {
		setting Setting
		want    string
	}{
		{Setting{Name: "shared_buffers", Min: "16", Max: "1073741823", Current: "1024"}, "16 2048 4096 512"},
		{Setting{Name: "slave_parallel_threads", Min: "0", Max: "16383", Current: "0"}, "1 16"},
		{Setting{Name: "ratio", Min: "0.000000", Max: "1", Current: "0"}, "1"},
		{Setting{Name: "fsync", Choices: []string{"on", "off"}, Current: "ON"}, "off"},
		{Setting{Name: "shared_memory_type", Choices: []string{"mmap", "sysv"}, Current: "mmap"}, ""},
		{Setting{Name: "archive_command", Excluded: ExcludedText}, ""},
		{Setting{Name: "timezone", Excluded: ExcludedText, Current: "UTC"}, "Asia/Kathmandu"},
	} {
		if got := strings.Join(c.setting.Alternatives(), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.setting.Name, got, c.want)
		}
	}
}
