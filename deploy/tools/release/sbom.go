package main

import (
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/CycloneDX/cyclonedx-go"
)

// writeSBOM writes a CycloneDX SBOM from the build information embedded in the target's binaries.
func (r release) writeSBOM(t target, dir string) error {
	bom := cyclonedx.NewBOM()
	bom.Metadata = &cyclonedx.Metadata{
		Timestamp: r.version.time.Format("2006-01-02T15:04:05Z"),
		Component: &cyclonedx.Component{
			BOMRef: "release", Type: cyclonedx.ComponentTypeApplication, Name: "witnessd", Version: r.version.String(),
		},
	}
	var components []cyclonedx.Component
	var dependencies []cyclonedx.Dependency
	known := map[string]bool{}
	add := func(name, version, ref string, kind cyclonedx.ComponentType) {
		if !known[ref] {
			known[ref] = true
			components = append(components, cyclonedx.Component{
				BOMRef: ref, Type: kind, Name: name, Version: version, PackageURL: packageURL(kind, ref),
			})
		}
	}
	for _, program := range t.programs {
		info, err := buildinfo.ReadFile(filepath.Join(dir, t.binaryName(program)))
		if err != nil {
			return fmt.Errorf("read the build information of %s: %w", program, err)
		}
		stamped := slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool { return s.Key == "vcs.revision" })
		if r.version.hasCommit() && !stamped {
			return fmt.Errorf("%s has no VCS revision: Go embeds none in a git worktree, so build in a clone", program)
		}
		add(program, r.version.String(), program, cyclonedx.ComponentTypeApplication)
		std := "pkg:golang/std@" + strings.TrimPrefix(info.GoVersion, "go")
		add("std", info.GoVersion, std, cyclonedx.ComponentTypeLibrary)
		needs := []string{std}
		for _, m := range info.Deps {
			if m.Replace != nil {
				m = m.Replace
			}
			ref := "pkg:golang/" + m.Path + "@" + m.Version
			add(m.Path, m.Version, ref, cyclonedx.ComponentTypeLibrary)
			needs = append(needs, ref)
		}
		dependencies = append(dependencies, cyclonedx.Dependency{Ref: program, Dependencies: &needs})
	}
	bom.Components = &components
	bom.Dependencies = &dependencies
	file, err := os.Create(filepath.Join(r.out, r.archiveName(t)+".cdx.json"))
	if err != nil {
		return fmt.Errorf("write the SBOM: %w", err)
	}
	defer file.Close()
	// The version is fixed, because users' scanners may reject the newest one, which the library would write.
	encoder := cyclonedx.NewBOMEncoder(file, cyclonedx.BOMFileFormatJSON).SetPretty(true)
	if err := encoder.EncodeVersion(bom, cyclonedx.SpecVersion1_6); err != nil {
		return fmt.Errorf("write the SBOM: %w", err)
	}
	return file.Close()
}

func packageURL(kind cyclonedx.ComponentType, ref string) string {
	if kind == cyclonedx.ComponentTypeLibrary {
		return ref
	}
	return ""
}
