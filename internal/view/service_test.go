package view

import (
	"strings"
	"testing"
)

func TestRemediesInAContainer(t *testing.T) {
	t.Setenv("WITNESS_CONTAINER", "1")
	for _, step := range []NextStep{bringBackStep(nil, "db1", ""), agentStep(nil, "db1", "doctor", "check")} {
		if text := step.Text + step.Command; strings.Contains(text, "systemctl") || strings.Contains(text, "sudo") {
			t.Errorf("got %+v", step)
		}
	}
}
