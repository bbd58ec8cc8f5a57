# Builds the examples with Apache's Thrift compiler. docs/thrift.md says how to run them.
#   make go     needs Go 1.27 or later
#   make java   needs a JDK 25 and Maven 3.10, or later
#   make node   needs Node.js 26 or later, and npm
#   make cpp    needs GCC 16 or later, and the headers of Thrift, Boost and OpenSSL (Debian: libthrift-dev libboost-dev libssl-dev)
# The Python files need no build.

# Nothing is written below thrift/, because that whole directory is copied into the wheel.
BUILD ?= ../../build/thrift

# Generated code works only with a library of about the compiler's version, so that version is fetched.
VERSION = $(lastword $(shell thrift -version))

# With -r, the compiler follows admin.thrift to cluster.thrift and rpc.thrift.
IDL := ../admin.thrift ../cluster.thrift ../rpc.thrift
generate = mkdir -p $(@D) && thrift -r -out $(@D) --gen $(1) ../admin.thrift

COMMA := ,

.DELETE_ON_ERROR:
.PHONY: all go java node cpp

all: go java node cpp
go: $(BUILD)/go/example
java: $(BUILD)/java/example.jar
node: $(BUILD)/node/example.js
cpp: $(BUILD)/cpp/example

$(BUILD)/go/example: example.go client.go $(IDL)
	$(call generate,go:package_prefix=example/$(COMMA)skip_remote)
	cp example.go client.go $(@D)
	cd $(@D) && (test -f go.mod || go mod init example) && go mod edit -go=1.27
	cd $(@D) && go get github.com/apache/thrift/lib/go/thrift@v$(VERSION)
	cd $(@D) && go build -buildvcs=false -o example .

# The class path has all jars of the directory, so those of an earlier build must go.
$(BUILD)/java/example.jar: Example.java Client.java pom.xml $(IDL)
	$(call generate,java:generated_annotations=suppress)
	rm -f $(@D)/*.jar
	mvn -q -B dependency:copy-dependencies -Dthrift.version=$(VERSION) -Dexample.directory=$(abspath $(@D)) -DoutputDirectory=$(abspath $(@D))
	javac --release 25 -nowarn -cp '$(@D)/*' -sourcepath $(@D) -d $(@D)/classes Example.java Client.java
	jar cf $@ -C $(@D)/classes .

$(BUILD)/node/example.js: example.js client.js $(IDL)
	$(call generate,js:node)
	npm install --prefix $(@D) --no-audit --no-fund --ignore-scripts thrift@$(VERSION)
	cp client.js example.js $(@D)

CPP_PARTS := rpc_types cluster_types admin_types TSIService RaftService TSMetaService AdminService

$(BUILD)/cpp/example: example.cpp client.hpp $(IDL)
	$(call generate,cpp:no_skeleton)
	$(CXX) -std=c++23 -I$(@D) -o $@ example.cpp $(CPP_PARTS:%=$(@D)/%.cpp) -lthrift -lssl -lcrypto
