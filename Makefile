# Distribute. `make` alone lists the targets. Each of them runs a script in scripts/.

.DEFAULT_GOAL := help
.PHONY: help dist images docs site run run-metadata stop reset doctor build build-metadata build-bridge build-chaos build-chaos-ipfs test \
	test-all test-integration test-abuse test-webrtc test-upgrade coverage lint fmt bench bench-peers clean clean-all test-chaos soak model-check

help: ## this list
	@sed -n 's/^\([a-z0-9-]*\):.*## \(.*\)/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 26

# What `make run` builds: the quick build that `make test` shares, or with RELEASE=1 the release build.
KIND = $(if $(filter 1,$(RELEASE)),,--quick)

run: doctor ## quick build, a local cluster, a file in and out (IPFS=1: with a bridge to IPFS; RELEASE=1: release build)
	@scripts/build.sh $(KIND)
	@scripts/run.sh

run-metadata: doctor ## one metadata server in the foreground on https://localhost:8080 (PORT=..)
	@scripts/build.sh $(KIND) metadata-server dfsctl
	@scripts/run-metadata.sh

stop: ## stop the cluster, keep its data
	@scripts/stop.sh

reset: ## delete the cluster's data, after asking (YES=1 answers)
	@scripts/reset.sh

doctor: ## check what a build needs, install it if allowed
	@scripts/doctor.sh

build: doctor ## the release build of metadata-server, chunk-server, gateway and dfsctl into ./bin/ (QUICK=1: the quick build; PGO=1: guided by a profile)
	@scripts/build.sh $(if $(filter 1,$(QUICK)),--quick)

# What is shipped, and compared with the peers, is guided by a profile.
dist images: export PGO ?= 1
# Its tables name the build, and make does not know how the programs of DFS_BIN_DIR were made.
bench-peers: export PGO ?= $(if $(DFS_BIN_DIR),,1)

dist: $(if $(DFS_BIN_DIR),,build) ## a tarball, a .deb, the Helm chart, an SBOM and their checksums into ./dist/ (IPFS=1: with the bridge; PGO=0: built sooner, and slower)
	@scripts/dist.sh

images: $(if $(DFS_BIN_DIR),,build) ## container images with the same programs as the packages of make dist
	@PREBUILT=1 scripts/docker.sh build

build-metadata: doctor ## only metadata-server into ./bin/
	@scripts/build.sh metadata-server

build-bridge: doctor ## the bridge to IPFS into ./bin/ (WEBRTC=1: with WebRTC-direct for browsers)
	@scripts/build.sh ipfs-bridge

build-chaos: doctor ## the scenarios (bin/chaos list), and the programs that they run into ./bin/test/
	@scripts/build.sh chaos

build-chaos-ipfs: build-chaos

test: doctor ## nine tenths of the unit, property and in-process tests; no root, no fixed port (T=NAME: any test by name)
	@scripts/test.sh unit

test-all: doctor ## also the bridge, the chaos harness, the model check and the slowest tests (REST=1: only these)
	@scripts/test.sh unit-all

test-integration: build-chaos ## all scenarios on clusters of real processes (SET=ci or SET=mandatory for fewer)
	@scripts/test.sh integration

test-abuse: build-chaos ## only the tests of attacks and malformed requests
	@scripts/test.sh abuse

test-webrtc: doctor ## Helia in Chromium against a bridge with WebRTC-direct, which no other test compiles
	@WEBRTC=1 scripts/build.sh chaos
	@scripts/webrtc-test.sh

test-upgrade: build-chaos ## a cluster of each release gets these programs under load (FROM=COMMIT for one)
	@scripts/upgrade.sh $(FROM)

test-chaos: build-chaos ## every scenario with drawn seeds and more rounds, the mixture of faults for five minutes
	@scripts/test.sh chaos

soak: build-chaos ## an hour of faults (CHAOS_SECONDS=N) with a mount, a mirror, compression and a code, then new seeds of the simulation for half as long
	@scripts/test.sh soak
	@scripts/simulate.sh --seconds $$(($${CHAOS_SECONDS:-3600} / 2))

model-check: doctor ## every interleaving of the storage protocol in small clusters, and a counterexample for each rule
	@scripts/model-check.sh

coverage: doctor ## how much of the code that keeps data the tests run
	@scripts/coverage.sh

lint: doctor ## formatting, clippy, shell scripts, workflows, Python, the console, licences, advisories, unused dependencies
	@scripts/lint.sh

fmt: ## format the code
	@cargo fmt --all

docs: $(if $(DFS_BIN_DIR),,build-chaos) ## write the references that are generated from the code, then the site
	@scripts/docs.sh
	@scripts/site.sh

site: ## only the manual as a searchable site in ./target/site/; compiles nothing
	@scripts/site.sh

bench: build ## figures of this machine, also with 12 chunk servers and 10^7 files (SCALE=0: without these)
	@scripts/bench.sh

bench-peers: $(if $(DFS_BIN_DIR),,build) ## S3 beside MinIO and SeaweedFS; writes the tables of performance.md (MODES=, ROWS=, BEFORE=, PEERS=)
	@scripts/bench-peers.sh

.PHONY: bench-mount
bench-mount: $(if $(DFS_BIN_DIR),,build) ## the mount beside s3fs, rclone and weed mount; writes its tables of performance.md (SCALE=)
	@scripts/bench-mount.sh

.PHONY: bench-disks
bench-disks: $(if $(DFS_BIN_DIR),,build) ## 3 to 12 slow disks beside MinIO; writes its tables of performance.md (root; ROWS=, BEFORE=, PEERS=)
	@scripts/bench-disks.sh

.PHONY: docker-up docker-down docker-test k8s-check k8s-test
docker-up: ## images and a cluster of containers, a file in and out; needs only Docker (IPFS=1: with a bridge to IPFS)
	@scripts/docker.sh up

docker-down: ## stop the containers, keep their data (VOLUMES=1 deletes it)
	@scripts/docker.sh down

docker-test: $(if $(DFS_BIN_DIR),,build build-bridge) ## the same under its own name, with the programs of ./bin (SOURCE=1 compiles in the image)
	@scripts/docker-test.sh

k8s-check: $(if $(DFS_BIN_DIR),,build build-bridge) ## manifests: rendered as committed, valid for three versions, and within our own rules
	@scripts/k8s.sh check

k8s-test: $(if $(DFS_BIN_DIR),,build build-bridge) ## the pods of the overlay ipfs under podman, a file in and out (root)
	@scripts/k8s.sh test

clean: ## delete this clone's build products, never data
	@scripts/clean.sh

clean-all: ## delete the build products of this clone and the build cache of all clones
	@scripts/clean.sh --all
