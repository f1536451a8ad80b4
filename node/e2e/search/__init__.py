"""The Elasticsearch sink against real servers. `.ci/search` starts these tests."""
