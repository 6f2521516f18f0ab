package lab

import (
	"strings"
	"testing"
)

func TestAlternativesAreSafe(t *testing.T) {
	for _, c := range []struct {
		setting ServerSetting
		want    string
	}{
		{ServerSetting{Name: "shared_buffers", Min: "16", Max: "1073741823", Current: "1024"}, "16 2048 4096 512"},
		{ServerSetting{Name: "slave_parallel_threads", Min: "0", Max: "16383", Current: "0"}, "1 16"},
		{ServerSetting{Name: "ratio", Min: "0.000000", Max: "1", Current: "0"}, "1"},
		{ServerSetting{Name: "fsync", Choices: []string{"on", "off"}, Current: "ON"}, "off"},
		{ServerSetting{Name: "shared_memory_type", Choices: []string{"mmap", "sysv"}, Current: "mmap"}, ""},
		{ServerSetting{Name: "archive_command", Excluded: ExcludedText}, ""},
		{ServerSetting{Name: "timezone", Excluded: ExcludedText, Current: "UTC"}, "Asia/Kathmandu"},
	} {
		if got := strings.Join(c.setting.Alternatives(), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.setting.Name, got, c.want)
		}
	}
}
