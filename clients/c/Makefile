# make            builds build/libshardkv.a and the examples
# make check      runs the tests; with SHARDKV_BINARY=PROGRAM also those against that server
# make check-sanitizers, make check-valgrind
#                 the same under AddressSanitizer and UndefinedBehaviorSanitizer, and under valgrind
# make install    PREFIX [/usr/local] and DESTDIR say where: the library, two headers and a pkg-config file
# make clean
#
# SHARDKV_FUZZ_ITERATIONS=N makes the fuzz tests longer. SHARDKV_STRICT=1 turns warnings into errors.
PREFIX ?= /usr/local
INCLUDEDIR ?= $(PREFIX)/include
LIBDIR ?= $(PREFIX)/lib
CC ?= cc
CFLAGS ?= -O2 -g
OBJCOPY ?= objcopy
PKG_CONFIG ?= pkg-config

BUILD ?= build
ROOT := ../..
GENERATED := $(ROOT)/Sources/C/CKeyValueProto

PACKAGES := libprotobuf-c openssl
override CPPFLAGS += -D_DEFAULT_SOURCE -Isrc -I$(GENERATED)/include $(shell $(PKG_CONFIG) --cflags $(PACKAGES))
override CFLAGS += -std=c11 -fPIC -Wall -Wextra -Wpedantic $(if $(filter 1,$(SHARDKV_STRICT)),-Werror) -MMD -MP
LDLIBS := $(shell $(PKG_CONFIG) --libs $(PACKAGES))

EXAMPLES := $(patsubst examples/%.c,$(BUILD)/%,$(wildcard examples/*.c))
OBJECTS := $(patsubst src/%.c,$(BUILD)/%.o,$(wildcard src/*.c))
STUBS := $(BUILD)/kv.pb-c.o
TEST_SOURCES := $(wildcard tests/*_test.c)
TESTS := $(patsubst tests/%.c,$(BUILD)/%,$(TEST_SOURCES))
SUPPORT := $(patsubst tests/%.c,$(BUILD)/%.o,$(filter-out $(TEST_SOURCES),$(wildcard tests/*.c)))

all: $(BUILD)/libshardkv.a $(EXAMPLES)

# One object whose only symbols are those of shardkv.h and the stubs.
$(BUILD)/libshardkv.a: $(OBJECTS) $(STUBS)
	$(LD) -r -o $(BUILD)/shardkv.o $(OBJECTS)
	$(OBJCOPY) --localize-hidden $(BUILD)/shardkv.o
	rm -f $@
	$(AR) rcs $@ $(BUILD)/shardkv.o $(STUBS)

$(BUILD)/%.o: src/%.c Makefile | $(BUILD)
	$(CC) $(CPPFLAGS) $(CFLAGS) -fvisibility=hidden -c -o $@ $<

$(BUILD)/%.pb-c.o: $(GENERATED)/%.pb-c.c Makefile | $(BUILD)
	$(CC) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

$(BUILD)/%.o: tests/%.c | $(BUILD)
	$(CC) $(CPPFLAGS) $(CFLAGS) -pthread -c -o $@ $<

$(BUILD)/%.o: examples/%.c | $(BUILD)
	$(CC) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

$(EXAMPLES): $(BUILD)/%: $(BUILD)/%.o $(BUILD)/libshardkv.a
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ $(LDLIBS)

# Shows that the library can be part of a shared object, such as a plug-in.
$(BUILD)/plugin.so: $(BUILD)/libshardkv.a
	$(CC) $(CFLAGS) $(LDFLAGS) -shared -o $@ -Wl,--whole-archive $< -Wl,--no-whole-archive $(LDLIBS)

# The tests see the parts inside.
$(BUILD)/%_test: $(BUILD)/%_test.o $(SUPPORT) $(OBJECTS) $(STUBS)
	$(CC) $(CFLAGS) $(LDFLAGS) $(TEST_LDFLAGS) -pthread -o $@ $^ $(LDLIBS)

# It also sends the requests of operators and of other servers.
CLUSTER := $(ROOT)/Sources/C/CClusterProto
CLUSTER_STUBS := $(BUILD)/admin.pb-c.o $(BUILD)/peer.pb-c.o
$(BUILD)/server_test: $(CLUSTER_STUBS)
$(BUILD)/server_test.o $(CLUSTER_STUBS): override CPPFLAGS += -I$(CLUSTER)/include

$(CLUSTER_STUBS): $(BUILD)/%.o: $(CLUSTER)/%.c | $(BUILD)
	$(CC) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

# Every allocation of the library passes through the test, which makes each of them fail in turn.
$(BUILD)/memory_test: TEST_LDFLAGS = -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc

$(BUILD):
	mkdir -p $@

# The conformance vectors in a form that C reads; none where the vectors or Python are missing.
VECTORS := $(if $(shell command -v python3),$(if $(wildcard $(ROOT)/proto/conformance/frames.json),$(BUILD)/vectors.txt))

$(BUILD)/vectors.txt: tests/vectors.py $(ROOT)/proto/kv.proto $(wildcard $(ROOT)/proto/conformance/*.json) | $(BUILD)
	python3 $< $(ROOT)/proto >$@.next
	mv $@.next $@

check: all $(BUILD)/plugin.so $(TESTS) $(VECTORS)
	@set -e; for test in $(filter-out %/server_test,$(TESTS)); do $(RUNNER) $$test $(ROOT)/proto $(VECTORS); done
ifdef SHARDKV_BINARY
	PYTHONPATH=$(ROOT)/Tests/Support python3 -B tests/with_server.py $(RUNNER) $(BUILD)/server_test
	EXAMPLES=$(BUILD) PYTHONPATH=$(ROOT)/Tests/Support python3 -B tests/cluster_test.py
else
	@echo "the tests with real servers are skipped, because SHARDKV_BINARY is not set"
endif

check-sanitizers:
	+$(MAKE) check BUILD=$(BUILD)/sanitizers LDFLAGS="-fsanitize=address,undefined" \
	    CFLAGS="-O1 -g -fsanitize=address,undefined -fno-sanitize-recover=all"

check-valgrind:
	+$(MAKE) check BUILD=$(BUILD)/valgrind CFLAGS="-O1 -g" \
	    RUNNER="valgrind --quiet --error-exitcode=99 --leak-check=full --show-leak-kinds=all"

install: $(BUILD)/libshardkv.a
	install -d $(DESTDIR)$(LIBDIR)/pkgconfig $(DESTDIR)$(INCLUDEDIR)/shardkv
	install -m 644 $(BUILD)/libshardkv.a $(DESTDIR)$(LIBDIR)
	install -m 644 src/shardkv.h $(GENERATED)/include/kv.pb-c.h $(DESTDIR)$(INCLUDEDIR)/shardkv
	sed -e 's|@prefix@|$(PREFIX)|' -e 's|@libdir@|$(LIBDIR)|' -e 's|@includedir@|$(INCLUDEDIR)|' shardkv.pc.in \
	    >$(DESTDIR)$(LIBDIR)/pkgconfig/shardkv.pc
	chmod 644 $(DESTDIR)$(LIBDIR)/pkgconfig/shardkv.pc

clean:
	rm -rf $(BUILD)

.PHONY: all check check-sanitizers check-valgrind install clean
.SECONDARY:

-include $(wildcard $(BUILD)/*.d)
