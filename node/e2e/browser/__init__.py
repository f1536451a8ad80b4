"""The web console and the failure report in headless Chromium. `.ci/browser/run` starts these tests."""
