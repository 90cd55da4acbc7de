// The check `data-model`: the commands of docs/start/data-model.md print what the page shows.
package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	dataModelPage = "../../../docs/start/data-model.md"
	rewriteDocs   = "STERNPOST_WRITE_DOCS"
)

var (
	consoleBlock = regexp.MustCompile("(?ms)^```console\n.*?^```\n")
	// A command continues in the next line if that is indented by four spaces.
	consoleCommand = regexp.MustCompile(`(?m)^\$ (.*\n(?:    \S.*\n)*)`)
	timeOfChange   = regexp.MustCompile(`(\d{4}-\d\d-\d\d[ T])?\d\d:\d\d:\d\d`)
)

func dataModel(t *test) {
	// No other writer uses the page's store, so each run has the same revisions.
	var shown *cluster
	t.part("the store of the page is ready", func(p *part) {
		var err error
		shown, err = t.world.cluster(p.ctx, options{kind: "sternpost"})
		p.must(err, "the store")
	})
	if t.failed > 0 {
		return
	}
	c, s := t.alone(options{kind: "sternpost"}, rarely, "--watch-cache-sizes=serviceaccounts#0",
		"--etcd-servers-overrides=apps/deployments#"+shown.store.url+",/serviceaccounts#"+shown.store.url)

	t.part("the page shows what its commands print", func(p *part) {
		page := string(must(os.ReadFile(dataModelPage)))
		p.await(requestLimit, "the default namespace exists", func() bool {
			return p.send(s.admin, "GET", "/api/v1/namespaces/default", nil).code == 200
		})
		env := p.terminal(c, s, shown.store)

		rewrite, blocks := os.Getenv(rewriteDocs) != "", 0
		current := consoleBlock.ReplaceAllStringFunc(page, func(block string) string {
			printed := p.transcript(block, c.dir, env)
			same := timeOfChange.ReplaceAllString(printed, "") == timeOfChange.ReplaceAllString(block, "")
			p.holds(same || rewrite, "the page has\n%sand the commands print\n%s%s=1 rewrites the page", block, printed, rewriteDocs)
			blocks++
			return printed
		})
		p.holds(blocks > 0, "the page has no commands")

		if rewrite {
			p.must(os.WriteFile(dataModelPage, []byte(current), 0o644), "the page")
		}
		p.sees("%d blocks", blocks)
	})
}

// terminal is the environment of a user whose kubectl calls the apiserver, and whose etcdctl and sternpost call the store.
func (p *part) terminal(c *cluster, s *apiserver, shown *store) []string {
	bin, config := filepath.Join(c.dir, "bin"), filepath.Join(c.dir, "kubeconfig")
	p.must(os.Mkdir(bin, 0o700), "a folder for the programs")
	for _, name := range []string{"kubectl", "etcdctl", "sternpost"} {
		p.must(os.Symlink(os.Getenv(strings.ToUpper(name)+"_BINARY"), filepath.Join(bin, name)), "%s", name)
	}
	p.writeKubeconfig(c, s, config)
	return []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + c.dir, "TZ=UTC", "KUBECONFIG=" + config, "ETCDCTL_ENDPOINTS=" + shown.url}
}

// transcript runs the commands of a block, and returns the block with their output. Some of them are meant to fail.
func (p *part) transcript(block, dir string, env []string) string {
	printed := "```console\n"
	for _, command := range consoleCommand.FindAllStringSubmatch(block, -1) {
		shell := exec.CommandContext(p.ctx, "bash", "-c", command[1])
		shell.Dir, shell.Env = dir, env
		output, err := shell.CombinedOutput()
		var exit *exec.ExitError
		p.holds(err == nil || errors.As(err, &exit) && exit.ExitCode() == 1, "%s%v: %s", command[0], err, output)
		printed += command[0] + string(output)
	}
	return printed + "```\n"
}
